//! Reads and alters dynamic settings of topics, brokers and groups.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_client::{Client, str_bytes};
use millrace_metadata::ResourceKind;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use millrace_wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use crate::config_hints::with_hint;
use crate::config_sources::{home, may_have};
use crate::error::{Error, check};
use crate::units::plain_value;

/// The source code of a topic override (`DescribeConfigsResponse.java`).
const SOURCE_TOPIC: i8 = 1;
/// Alter operation codes (`AlterConfigOp.java`).
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Poll interval while waiting for brokers to apply a change.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Values by name; `None` if sensitive.
pub type Values = BTreeMap<String, Option<String>>;

#[derive(Debug, Clone, Default)]
pub struct Changes {
    pub set: Vec<(String, String)>,
    /// Keys to reset to the default.
    pub unset: Vec<String>,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.unset.is_empty()
    }
}

/// Fetches the overrides of these topics.
pub async fn of_topics<'a>(
    client: &Client,
    topics: impl Iterator<Item = &'a str>,
) -> Result<BTreeMap<String, Values>, Error> {
    let resources = topics.map(|topic| {
        DescribeConfigsResource::default()
            .with_resource_type(ResourceKind::Topic.code())
            .with_resource_name(str_bytes(topic))
            .with_configuration_keys(None)
    });

    let request = DescribeConfigsRequest::default().with_resources(resources.collect());
    let response = client.send(&request).await?;
    let mut settings: BTreeMap<String, Values> = BTreeMap::new();
    for result in &response.results {
        let topic = result.resource_name.to_string();
        check(&format!("settings of topic {topic}"), result.error_code, result.error_message.as_deref())?;
        let own = result.configs.iter().filter(|config| config.config_source == SOURCE_TOPIC);
        let own = own.map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)));
        settings.entry(topic).or_default().extend(own);
    }
    Ok(settings)
}

/// Waits until every broker reports this value for the topic setting.
///
/// # Errors
/// If a broker does not within the client's timeout.
pub async fn wait_until_applied(client: &Client, topic: &str, name: &str, value: &str) -> Result<(), Error> {
    let begun = Instant::now();
    for broker in client.brokers().await? {
        while client.topic_config_at(&broker, topic, name).await?.as_deref() != Some(value) {
            if begun.elapsed() > client.config().request_timeout {
                let what = format!("broker {} has not applied the change to topic {topic}: {name}={value}", broker.id);
                return Err(Error::failed(what, "Run `millrace doctor` to find the cause."));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Alters one resource's settings atomically. `dry_run` only validates them.
pub async fn alter(
    client: &Client,
    kind: ResourceKind,
    name: &str,
    changes: &Changes,
    dry_run: bool,
) -> Result<(), Error> {
    // Brokers would report success.
    if let Some(key) = changes.unset.iter().find(|key| !may_have(kind, key)) {
        let remedy = "Run `millrace config list` to see the current settings.";
        return Err(Error::failed(format!("cannot unset unknown setting {key}"), remedy));
    }

    let config = |key: &str, op| AlterableConfig::default().with_name(str_bytes(key)).with_config_operation(op);
    let set = changes.set.iter().map(|(key, value)| config(key, SET).with_value(Some(str_bytes(value))));
    let unset = changes.unset.iter().map(|key| config(key, DELETE).with_value(None));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind.code())
        .with_resource_name(str_bytes(name))
        .with_configs(set.chain(unset).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(dry_run);
    let response = match home(client, kind, name).await? {
        Some(broker) => client.mutate_at(&broker, &request).await?,
        None => client.mutate(&request).await?,
    };
    for result in &response.responses {
        let of = if name.is_empty() { "the cluster" } else { name };
        let checked = check(&format!("settings of {of}"), result.error_code, result.error_message.as_deref());
        checked.map_err(|error| with_hint(error, kind, &changes.set))?;
    }
    Ok(())
}

/// Parses `key=value`. The value may be empty or contain equals signs.
pub fn setting(text: &str) -> Result<(String, String), String> {
    text.split_once('=')
        .filter(|(key, _)| !key.is_empty())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| "expected key=value".to_owned())
}

/// Like [`setting`], and converts a unit such as `7d` or `10MB`.
pub fn setting_with_unit(text: &str) -> Result<(String, String), String> {
    let (key, value) = setting(text)?;
    plain_value(&key, &value).map(|value| (key, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_split_at_the_first_equals_sign() {
        assert_eq!(setting("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(setting("a").is_err());
        assert!(setting("=b").is_err());
    }
}
