//! A topic's effective settings and their sources, for CreateTopics responses
//! (`KafkaConfigSchema.resolveEffectiveTopicConfig`).

use millrace_metadata::config::{Kind, topic};

use crate::LiveConfig;
#[doc(hidden)]
pub use crate::compat::in_topic_configs::*;
use crate::describe::ConfigSource;

/// One setting of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSetting {
    pub name: &'static str,
    /// `None` if the setting is sensitive.
    pub value: Option<String>,
    pub origin: ConfigSource,
    pub sensitive: bool,
}

/// Prefix of test-only settings, which Kafka hides.
const INTERNAL: &str = "internal.";

/// All settings of a topic that has the overrides `own`, sorted by name.
pub fn effective(config: &LiveConfig, own: &[(String, String)]) -> Vec<TopicSetting> {
    topic::TABLE
        .iter()
        .filter(|def| !def.name.starts_with(INTERNAL))
        // As in DescribeConfigs, a hidden setting appears only if the topic has it.
        .filter(|def| !def.internal || own.iter().any(|(key, _)| key == def.name))
        .map(|def| {
            let set = own.iter().find(|(key, _)| key == def.name);
            let (value, origin) = match set {
                Some((_, value)) => (value.clone(), ConfigSource::Topic),
                None => inherited(config, def.name)
                    .unwrap_or_else(|| (def.default.unwrap_or_default().to_owned(), ConfigSource::Default)),
            };
            let sensitive = def.kind == Kind::Password;
            TopicSetting { name: def.name, value: (!sensitive).then_some(value), origin, sensitive }
        })
        .collect()
}

fn inherited(config: &LiveConfig, key: &str) -> Option<(String, ConfigSource)> {
    topic::synonyms(key).iter().find_map(|(synonym, unit)| {
        let (value, origin) = if let Some(value) = config.broker_value(synonym) {
            (value, ConfigSource::Broker)
        } else if let Some(value) = config.cluster_value(synonym) {
            (value, ConfigSource::Cluster)
        } else {
            (config.settings().explicit(synonym)?.value.clone(), ConfigSource::Static)
        };
        Some((topic::scale(&value, *unit), origin))
    })
}
