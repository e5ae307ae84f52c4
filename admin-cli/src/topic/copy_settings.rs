//! The settings of a copy: those of its topic, except that it takes records with their old timestamps until it is complete.

use std::collections::BTreeMap;

use millrace_client::Client;

use crate::admin::configs;
use crate::admin::configs::{Changes, TOPIC};
use crate::error::Error;

/// With other values a broker gives old records the time of today, or refuses them.
const KEEPING_TIMES: [(&str, &str); 2] =
    [("message.timestamp.type", "CreateTime"), ("message.timestamp.before.max.ms", "9223372036854775807")];

/// What a copy has in the end, and until then.
pub struct CopySettings {
    /// What is set on the topic itself.
    own: BTreeMap<String, String>,
    /// Those of [`KEEPING_TIMES`] that the topic has otherwise; for most topics none.
    meanwhile: Vec<(String, String)>,
}

impl CopySettings {
    /// For a copy of this topic.
    pub async fn of(client: &Client, topic: &str) -> Result<CopySettings, Error> {
        let own = configs::of_topics(client, std::iter::once(topic)).await?;
        let own = own.into_values().flatten().filter_map(|(key, value)| Some((key, value?))).collect();
        let mut meanwhile = Vec::new();
        for (key, wanted) in KEEPING_TIMES {
            if client.topic_config(&[topic.to_owned()], key).await?.values().any(|value| value != wanted) {
                meanwhile.push((key.to_owned(), wanted.to_owned()));
            }
        }
        Ok(CopySettings { own, meanwhile })
    }

    /// What a new copy is made with.
    pub fn at_first(&self) -> Vec<(String, String)> {
        let mut all = self.own.clone();
        all.extend(self.meanwhile.iter().cloned());
        all.into_iter().collect()
    }

    /// Prepares a copy that may have been complete for more records.
    pub async fn resume(&self, client: &Client, copy: &str) -> Result<(), Error> {
        let Some(setting) = self.meanwhile.first() else { return Ok(()) };
        let changes = Changes { set: self.meanwhile.clone(), unset: Vec::new() };
        configs::alter(client, (TOPIC, copy), &changes, false).await?;
        // They change together.
        configs::heard(client, copy, setting).await
    }

    /// Makes a complete copy treat timestamps as its topic does.
    pub async fn complete(&self, client: &Client, copy: &str) -> Result<(), Error> {
        let mut changes = Changes::default();
        for (key, _) in &self.meanwhile {
            match self.own.get(key) {
                Some(value) => changes.set.push((key.clone(), value.clone())),
                None => changes.unset.push(key.clone()),
            }
        }
        if changes.is_empty() { Ok(()) } else { configs::alter(client, (TOPIC, copy), &changes, false).await }
    }
}
