//! Whom a quota is for.

use clap::Args;
use millrace_metadata::quota::{CLIENT_ID, IP, QuotaEntity, USER, Who};
use serde::{Serialize, Serializer};

use crate::error::Error;

/// The options are those of Kafka's tool for settings.
#[derive(Debug, Args)]
#[command(next_help_heading = "For whom")]
pub struct Whom {
    /// A user, by name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// All users who have no quota of their own
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// A client id; with a user both have to fit
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// All client ids that have no quota of their own
    #[arg(long, conflicts_with = "client")]
    client_defaults: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "user_defaults", "client", "client_defaults"])]
    ip: Option<String>,
    /// All addresses that have no quota of their own
    #[arg(long, conflicts_with_all = ["ip", "user", "user_defaults", "client", "client_defaults"])]
    ip_defaults: bool,
}

impl Whom {
    /// The entity, if one is named.
    ///
    /// # Errors
    /// Why there is no such entity.
    pub fn entity(self) -> Result<Option<QuotaEntity>, Error> {
        let part = |kind: &str, name: Who, default: bool| (default || name.is_some()).then(|| (kind.to_owned(), name));
        let parts: Vec<(String, Who)> = [
            part(USER, self.user, self.user_defaults),
            part(CLIENT_ID, self.client, self.client_defaults),
            part(IP, self.ip, self.ip_defaults),
        ]
        .into_iter()
        .flatten()
        .collect();
        if parts.is_empty() {
            return Ok(None);
        }
        QuotaEntity::from_parts(parts).map(Some).map_err(|why| Error::usage(why, ""))
    }

    /// The entity.
    ///
    /// # Errors
    /// If none is named.
    pub fn required(self) -> Result<QuotaEntity, Error> {
        let remedy = "Name it with --user, --client, both, or --ip; --user-defaults and the like mean all the others.";
        self.entity()?.ok_or_else(|| Error::usage("for whom is the quota?", remedy))
    }
}

/// An entity in words: `user alice, client-id app`.
pub fn words(entity: &QuotaEntity) -> String {
    let part = |(kind, name): (&str, &Who)| format!("{kind} {}", name.as_deref().unwrap_or("(default)"));
    let parts: Vec<String> = entity.parts().into_iter().map(part).collect();
    parts.join(", ")
}

/// An entity in an answer: an object with one field for each part; null is the default.
pub fn fields<S: Serializer>(entity: &QuotaEntity, out: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Fields<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        user: Option<&'a Who>,
        #[serde(skip_serializing_if = "Option::is_none")]
        client_id: Option<&'a Who>,
        #[serde(skip_serializing_if = "Option::is_none")]
        ip: Option<&'a Who>,
    }
    let parts = entity.parts();
    let part = |kind| parts.iter().find(|(known, _)| *known == kind).map(|(_, name)| *name);
    Fields { user: part(USER), client_id: part(CLIENT_ID), ip: part(IP) }.serialize(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_is_not_the_same_as_no_part() {
        #[derive(Serialize)]
        struct Of(#[serde(serialize_with = "fields")] QuotaEntity);
        let entity = QuotaEntity::UserClient { user: Some("alice".to_owned()), client: None };
        assert_eq!(words(&entity), "user alice, client-id (default)");
        assert_eq!(serde_json::to_string(&Of(entity)).unwrap(), r#"{"user":"alice","client_id":null}"#);
    }
}
