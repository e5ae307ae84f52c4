//! The value that each broker gives to topics without their own, before and after a change of its settings.

use millrace_client::Client;
use millrace_metadata::config::topic;
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::config_sources::{Setting, Source, settings};
use crate::error::Error;

/// One topic setting on one broker, in the topic's unit. The levels are in order of precedence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicDefault {
    pub broker: Option<String>,
    pub cluster: Option<String>,
    /// From `server.properties`.
    pub file: Option<String>,
}

impl TopicDefault {
    /// `all` are settings of a broker.
    pub fn of(all: &[Setting], topic_key: &str) -> TopicDefault {
        let at = |source: Source| {
            topic::synonyms(topic_key).iter().find_map(|(name, unit)| {
                let setting = all.iter().find(|setting| setting.key == *name)?;
                let value = setting.synonyms.iter().find(|value| value.key == *name && value.source == source)?;
                Some(topic::scale(value.value.as_deref()?, *unit))
            })
        };

        TopicDefault {
            broker: at(Source::DynamicBrokerConfig),
            cluster: at(Source::DynamicDefaultBrokerConfig),
            file: at(Source::StaticBrokerConfig),
        }
    }

    /// `None` is the built-in default.
    pub fn value(&self) -> Option<&str> {
        self.broker.as_deref().or(self.cluster.as_deref()).or(self.file.as_deref())
    }
}

/// The broker setting that sets a topic's default at run time.
pub fn dynamic_key(topic_key: &str) -> Option<&'static str> {
    topic::synonyms(topic_key).first().map(|(name, _)| *name)
}

/// Asks each running broker, because the cluster's settings do not show what `server.properties` has.
pub async fn of_brokers(client: &Client, topic_key: &str) -> Result<Vec<(i32, TopicDefault)>, Error> {
    let names: Vec<String> = topic::synonyms(topic_key).iter().map(|(name, _)| (*name).to_owned()).collect();
    let mut defaults = Vec::new();

    for broker in client.brokers().await? {
        let resource = ConfigResource::new(ResourceKind::Broker, broker.id.to_string());
        defaults.push((broker.id, TopicDefault::of(&settings(client, &resource, &names).await?, topic_key)));
    }
    Ok(defaults)
}
