//! The authorizer's settings.

use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_security::AuthorizerConfig;

use crate::admin::config_sources::{Setting, settings};
use crate::error::Error;

const SUPER_USERS: &str = "super.users";
const OPEN: &str = "allow.everyone.if.no.acl.found";

/// Fetches the policy that applies without a matching ACL, and the names of unreported settings. Apache Kafka only
/// reports that these settings are set, because only the authorizer defines them.
pub async fn policy(client: &Client) -> Result<(AuthorizerConfig, Vec<&'static str>), Error> {
    let id = client.brokers().await?;
    let id = id.first().map_or_else(String::new, |broker| broker.id.to_string());
    let broker = ConfigResource::new(ResourceKind::Broker, id);
    let reported = match settings(client, &broker, &[SUPER_USERS.to_owned(), OPEN.to_owned()]).await {
        Ok(reported) => reported,
        // The user may be allowed to describe ACLs but not configs.
        Err(Error::Refused { .. }) => return Ok((AuthorizerConfig::default(), vec![SUPER_USERS, OPEN])),
        Err(error) => return Err(error),
    };

    let find = |key: &str| reported.iter().find(|setting: &&Setting| setting.key == key);
    let known = |setting: &Setting| setting.value.clone().or_else(|| setting.synonyms.first()?.value.clone());
    let value = |key| find(key).and_then(known).unwrap_or_default();
    let hidden =
        [SUPER_USERS, OPEN].into_iter().filter(|key| find(key).is_some_and(|setting| known(setting).is_none()));
    let policy =
        AuthorizerConfig::new(&value(SUPER_USERS), value(OPEN) == "true").map_err(|why| Error::failed(why, ""))?;
    Ok((policy, hidden.collect()))
}
