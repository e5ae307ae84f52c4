//! The effective settings of the source's topics.

use std::collections::BTreeMap;

use millrace_client::{Client, Error, str_bytes};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{ErrorCode, ResourceKind};
use millrace_wire::messages::DescribeConfigsRequest;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::describe_configs_response::DescribeConfigsResult;

use super::fetch::code_of;

const TOPICS_PER_REQUEST: usize = 500;
/// `ConfigSource.TOPIC_CONFIG`
const TOPIC_SOURCE: i8 = 1;
/// Kafka 3.6 has replaced this setting with the other two (KIP-937).
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];

#[derive(Debug, Clone)]
pub(crate) struct SourceValue {
    pub value: String,
    /// Otherwise it is a default of the source's brokers.
    pub is_override: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SourceConfig(pub BTreeMap<String, SourceValue>);

impl SourceConfig {
    fn of(result: &DescribeConfigsResult) -> SourceConfig {
        let mut values = BTreeMap::new();
        for config in &result.configs {
            if let Some(value) = &config.value {
                let is_override = config.config_source == TOPIC_SOURCE;
                values.insert(config.name.to_string(), SourceValue { value: value.to_string(), is_override });
            }
        }

        if let Some(difference) = values.remove(TIMESTAMP_DIFFERENCE) {
            for key in TIMESTAMP_LIMITS {
                let limit = values.entry(key.to_owned()).or_insert_with(|| difference.clone());
                if limit.value == i64::MAX.to_string() && !limit.is_override {
                    *limit = difference.clone();
                }
            }
        }
        SourceConfig(values)
    }

    pub fn resolve(&self) -> TopicConfig {
        TopicConfig::resolve(self.0.iter().map(|(key, source)| (key, &source.value)), &Default::default())
    }
}

/// By topic.
pub(crate) type SourceConfigs = BTreeMap<String, Result<SourceConfig, ErrorCode>>;

pub(crate) async fn describe(client: &Client, topics: &[&str]) -> Result<SourceConfigs, Error> {
    let mut configs = SourceConfigs::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let request = DescribeConfigsRequest::default().with_resources(chunk.iter().copied().map(resource).collect());
        for result in client.send(&request).await?.results {
            let config =
                if result.error_code == 0 { Ok(SourceConfig::of(&result)) } else { Err(code_of(result.error_code)) };
            configs.insert(result.resource_name.to_string(), config);
        }
    }
    Ok(configs)
}

fn resource(topic: &str) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(ResourceKind::Topic.code())
        .with_resource_name(str_bytes(topic))
        .with_configuration_keys(None)
}
