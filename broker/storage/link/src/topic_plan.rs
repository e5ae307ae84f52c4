//! The replication factor and the settings of a copy.

use std::collections::BTreeMap;

use millrace_client::name_of;
use millrace_metadata::command::{ConfigOp, ConfigOpKind, NewTopic};
use millrace_metadata::config::{TopicConfig, check_consistency, validate_topic};
use millrace_metadata::operation::ReplicaLocation;
use millrace_metadata::{ErrorCode, Image, NodeId};
use millrace_wire::messages::metadata_response::MetadataResponseTopic;

use crate::findings::Findings;
use crate::host::HostSettings;
use crate::settings::LinkSettings;
use crate::source::configs::{SourceConfig, SourceConfigs};

pub(crate) const NO_TOPIC_REMEDY: &str =
    "Check the patterns, and that the link's user may Describe the source's topics.";

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
const TIERING_CONFIGS: [&str; 3] = ["remote.storage.enable", "local.retention.bytes", "local.retention.ms"];

pub(crate) struct TopicPlanner<'a> {
    pub image: &'a Image,
    pub host: &'a HostSettings,
    pub link: &'a LinkSettings,
}

pub(crate) fn source_replicas(topic: &MetadataResponseTopic) -> usize {
    // A reassignment adds replicas for a time.
    topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(1)
}

/// The topic's settings. A link copies no topic without them, because it could not know how to clean it.
pub(crate) fn config_of<'a>(
    configs: &'a SourceConfigs,
    topic: &str,
    findings: &mut Findings,
) -> Option<&'a SourceConfig> {
    match configs.get(topic)? {
        Ok(config) => return Some(config),
        Err(ErrorCode::UnknownTopicOrPartition) => {}
        Err(code) => {
            _ = findings.problem(
                topic,
                format!("the source does not describe the topic's settings ({})", code.name()),
                "Allow the link's user DescribeConfigs on the topic, or exclude the topic.",
            )
        }
    }
    None
}

impl TopicPlanner<'_> {
    /// `None` if this cluster has a topic in its way.
    pub fn new_topic(
        &self,
        topic: &MetadataResponseTopic,
        config: &SourceConfig,
        findings: &mut Findings,
    ) -> Option<NewTopic> {
        let name = name_of(topic);
        if self.image.colliding_topic(name).is_some() {
            findings.problem(
                name,
                "not copied, because this cluster has another topic of that name",
                "Delete that topic here, or exclude it from the link.",
            );
            return None;
        }

        let mut configs = self.overrides(name, config, &self.link.copied_configs, findings);
        configs.extend(self.link.topic_configs.clone());
        self.add_min_isr(topic, config, &mut configs);
        self.add_tiering(name, config, &mut configs, findings);
        configs.extend(self.lowered_local_retention(&configs));

        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let configs = configs.into_iter().map(|(key, value)| (key, Some(value))).collect();
        Some(NewTopic { configs, ..NewTopic::new(name, partitions, self.replication_factor(topic)) })
    }

    /// A new copy is as durable as its source, as far as its replicas allow.
    fn add_min_isr(
        &self,
        topic: &MetadataResponseTopic,
        config: &SourceConfig,
        configs: &mut BTreeMap<String, String>,
    ) {
        let min_isr = config.resolve().min_insync_replicas.min(self.replication_factor(topic).into());

        if min_isr > self.host.topic_defaults.0.min_insync_replicas && self.link.copies_config(MIN_ISR) {
            configs.entry(MIN_ISR.to_owned()).or_insert_with(|| min_isr.to_string());
        }
    }

    /// A tiered topic may be larger than the disks, so its copy is tiered if this cluster has a bucket.
    fn add_tiering(
        &self,
        name: &str,
        config: &SourceConfig,
        configs: &mut BTreeMap<String, String>,
        findings: &mut Findings,
    ) {
        if !config.resolve().remote.is_enabled || self.image.tiering().claim().is_none() {
            return;
        }

        let keys: Vec<&str> = TIERING_CONFIGS.into_iter().filter(|key| self.link.copies_config(key)).collect();
        let mut tiered = self.overrides(name, config, &keys, findings);
        tiered.extend(configs.clone());
        if check_consistency(&TopicConfig::resolve(&tiered, &self.host.topic_defaults)).is_ok() {
            *configs = tiered;
        }
    }

    /// The source's factor as far as there are brokers, and at least this cluster's default.
    fn replication_factor(&self, topic: &MetadataResponseTopic) -> i16 {
        let brokers = self.image.brokers().filter(|broker| !self.is_drained(broker.id)).count();
        let possible = i16::try_from(source_replicas(topic).min(brokers)).unwrap_or(i16::MAX);

        self.link.replication_factor.unwrap_or(possible.max(self.host.replication_factor))
    }

    fn is_drained(&self, broker: NodeId) -> bool {
        self.image.drained().contains(&ReplicaLocation { broker, dir: None })
    }

    /// The changes that make the followed settings of an existing copy equal to the source's.
    pub fn changes(&self, topic: &str, config: &SourceConfig, findings: &mut Findings) -> Vec<ConfigOp> {
        let followed = self.link.followed_configs();
        let wanted = self.overrides(topic, config, followed, findings);
        let current = self.image.topic_config(topic);

        let mut changes = Vec::new();
        for key in followed {
            let value = wanted.get(*key);
            let op = if value.is_some() { ConfigOpKind::Set } else { ConfigOpKind::Delete };
            let is_changed = value != current.and_then(|current| current.get(*key));
            if is_changed {
                changes.push(ConfigOp { key: (*key).to_owned(), op, value: value.cloned() });
            }
        }

        let kept =
            current.into_iter().flat_map(|config| config.iter()).filter(|(key, _)| !followed.contains(&key.as_str()));
        let lowered = self.lowered_local_retention(kept.chain(&wanted));
        changes.extend(lowered.into_iter().map(|(key, value)| ConfigOp {
            key,
            op: ConfigOpKind::Set,
            value: Some(value),
        }));
        changes
    }

    /// The local retention is this cluster's own, but must not exceed the retention that follows the source.
    fn lowered_local_retention<'c>(
        &self,
        configs: impl IntoIterator<Item = (&'c String, &'c String)>,
    ) -> Vec<(String, String)> {
        let config = TopicConfig::resolve(configs, &self.host.topic_defaults);
        let total = config.retention();
        let local = config.remote.local_retention;

        let limits = [("local.retention.ms", local.ms, total.ms), ("local.retention.bytes", local.bytes, total.bytes)];
        let excessive = limits
            .into_iter()
            .filter(|(_, local, total)| config.remote.is_enabled && *total >= 0 && (local > total || *local == -1));
        excessive.map(|(key, _, total)| (key.to_owned(), total.to_string())).collect()
    }

    /// A default of the source becomes an override where this cluster has another one. Otherwise a shorter default
    /// retention would delete records after the promotion.
    fn overrides(
        &self,
        topic: &str,
        config: &SourceConfig,
        keys: &[&str],
        findings: &mut Findings,
    ) -> BTreeMap<String, String> {
        let defaults = &self.host.topic_defaults;
        let mut overrides = BTreeMap::new();

        for (key, source) in config.0.iter().filter(|(key, _)| keys.contains(&key.as_str())) {
            if !source.is_override && TopicConfig::resolve([(key, &source.value)], defaults) == defaults.0 {
                continue;
            }

            match validate_topic(topic, key, &source.value) {
                Ok(()) => _ = overrides.insert(key.clone(), source.value.clone()),
                Err(error) => _ = findings.warning(
                    topic,
                    format!("{key} is not copied: {}", error.message),
                    "The copy uses this cluster's default. To choose another value, set the link's topic.config.NAME.",
                ),
            }
        }
        overrides
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::configs::SourceValue;

    #[test]
    fn a_setting_of_the_data_is_copied_unless_it_is_the_default_of_both_clusters() {
        // The key, its value, whether it is an override at the source, whether it is copied, and the findings.
        let cases = [
            ("retention.ms", "604800000", false, false, 0),
            ("retention.ms", "604800000", true, true, 0),
            ("retention.ms", "-1", false, true, 0),
            ("cleanup.policy", "compact", false, true, 0),
            ("min.insync.replicas", "3", true, false, 0),
            ("compression.type", "brotli", true, false, 1),
        ];
        let host = HostSettings {
            topic_defaults: Default::default(),
            replication_factor: 1,
            memory_limit: 0,
            key_file: None,
            has_authorizer: false,
        };
        let link = LinkSettings::parse(&BTreeMap::new()).unwrap();
        let planner = TopicPlanner { image: &Image::default(), host: &host, link: &link };

        for (key, value, is_override, is_copied, finding_count) in cases {
            let config = SourceConfig([(key.to_owned(), SourceValue { value: value.to_owned(), is_override })].into());
            let mut findings = Findings::default();
            let changes = planner.changes("t", &config, &mut findings);

            let set = ConfigOp { key: key.to_owned(), op: ConfigOpKind::Set, value: Some(value.to_owned()) };
            assert_eq!(changes, if is_copied { vec![set] } else { vec![] }, "{key}={value}");
            assert_eq!(findings.0.len(), finding_count, "{key}={value}");
        }
    }
}
