//! The effective settings of the source's topics and groups.

use std::collections::BTreeMap;

use millrace_client::{Client, Error, str_bytes};
use millrace_metadata::config::TopicConfig;
use millrace_metadata::{ErrorCode, ResourceKind};
use millrace_wire::messages::DescribeConfigsRequest;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::describe_configs_response::DescribeConfigsResult;

use crate::error::code_of;
use crate::origins::{self, Origins};

const RESOURCES_PER_REQUEST: usize = 500;
/// `ConfigSource.TOPIC_CONFIG` and `GROUP_CONFIG`
const OVERRIDE_SOURCES: [i8; 2] = [1, 8];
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
                let is_override = OVERRIDE_SOURCES.contains(&config.config_source);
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

/// By name.
pub(crate) type SourceConfigs = BTreeMap<String, Result<SourceConfig, ErrorCode>>;

pub(crate) async fn describe(
    client: &Client,
    kind: ResourceKind,
    names: &[&str],
) -> Result<(SourceConfigs, Origins), Error> {
    let mut configs = SourceConfigs::new();
    let mut origins = Origins::default();

    for chunk in names.chunks(RESOURCES_PER_REQUEST) {
        let request = DescribeConfigsRequest::default()
            .with_resources(chunk.iter().map(|name| resource(kind, name)).collect())
            .with_unknown_tagged_fields(origins::request());
        let response = client.send(&request).await?;

        origins.add_from(&response.unknown_tagged_fields);
        for result in response.results {
            let config =
                if result.error_code == 0 { Ok(SourceConfig::of(&result)) } else { Err(code_of(result.error_code)) };
            configs.insert(result.resource_name.to_string(), config);
        }
    }
    Ok((configs, origins))
}

fn resource(kind: ResourceKind, name: &str) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(kind.code())
        .with_resource_name(str_bytes(name))
        .with_configuration_keys(None)
}
