//! Quota entities.

use clap::Args;
use millrace_metadata::quota::{CLIENT_ID, EntityName, IP, QuotaEntity, USER};
use serde::{Serialize, Serializer};

use crate::error::Error;

/// Selects a quota entity, with the options of `kafka-configs.sh`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Entity")]
pub struct EntityOptions {
    /// User name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The default for users without their own quota
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// Client ID; if a user is also given, both must match
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// The default for client IDs without their own quota
    #[arg(long, conflicts_with = "client")]
    client_defaults: bool,
    /// IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "user_defaults", "client", "client_defaults"])]
    ip: Option<String>,
    /// The default for IP addresses without their own quota
    #[arg(long, conflicts_with_all = ["ip", "user", "user_defaults", "client", "client_defaults"])]
    ip_defaults: bool,
}

impl EntityOptions {
    /// The selected entity, if any.
    ///
    /// # Errors
    /// If the options do not form a valid entity.
    pub fn entity(self) -> Result<Option<QuotaEntity>, Error> {
        let part =
            |kind: &str, name: EntityName, default: bool| (default || name.is_some()).then(|| (kind.to_owned(), name));
        let parts: Vec<(String, EntityName)> = [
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

    /// The selected entity.
    ///
    /// # Errors
    /// If none is selected.
    pub fn required(self) -> Result<QuotaEntity, Error> {
        let remedy = "Use --user, --client, both, or --ip. For defaults, use --user-defaults, --client-defaults or \
             --ip-defaults.";
        self.entity()?.ok_or_else(|| Error::usage("no quota entity given", remedy))
    }
}

/// Formats an entity, such as `user alice, client-id app`.
pub fn words(entity: &QuotaEntity) -> String {
    let part = |(kind, name): (&str, &EntityName)| format!("{kind} {}", name.as_deref().unwrap_or("(default)"));
    let parts: Vec<String> = entity.parts().into_iter().map(part).collect();
    parts.join(", ")
}

/// Serializes an entity as an object with one field per component. Null means the default.
pub fn fields<S: Serializer>(entity: &QuotaEntity, out: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Fields<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        user: Option<&'a EntityName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        client_id: Option<&'a EntityName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        ip: Option<&'a EntityName>,
    }

    let parts = entity.parts();
    let part = |kind| parts.iter().find(|(known, _)| *known == kind).map(|(_, name)| *name);
    Fields { user: part(USER), client_id: part(CLIENT_ID), ip: part(IP) }.serialize(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_component_differs_from_a_missing_one() {
        #[derive(Serialize)]
        struct Of(#[serde(serialize_with = "fields")] QuotaEntity);
        let entity = QuotaEntity::UserClient { user: Some("alice".to_owned()), client: None };
        assert_eq!(words(&entity), "user alice, client-id (default)");
        assert_eq!(serde_json::to_string(&Of(entity)).unwrap(), r#"{"user":"alice","client_id":null}"#);
    }
}
