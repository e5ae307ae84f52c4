//! What would differ between each topic and its copy.

use std::collections::BTreeMap;

use millrace_client::name_of;
use millrace_metadata::command::NewTopic;
use millrace_metadata::config::{TopicConfig, check_consistency};
use millrace_wire::messages::MetadataResponse;

use crate::findings::Findings;
use crate::source::configs::{SourceConfig, SourceConfigs};
use crate::source::topic_id;
use crate::topic_plan::{MIN_ISR, TopicPlanner, config_of, source_replicas};

/// A shorter `delete.retention.ms` would not outlast a restart.
const MIN_TOMBSTONE_RETENTION_MS: i64 = 600_000;
/// The first copy may take this many times its estimate.
const ESTIMATE_MARGIN: i64 = 2;
/// Settings whose absence changes nothing for an application.
const SOURCE_ONLY_PREFIXES: [&str; 8] = [
    "flush.",
    "index.",
    "preallocate",
    "segment.",
    "file.",
    "follower.replication.",
    "leader.replication.",
    "message.format.",
];

/// Returns the replication factor of each topic that would be copied to this cluster's disks for good.
pub(super) fn check(
    planner: &TopicPlanner<'_>,
    metadata: &MetadataResponse,
    configs: &SourceConfigs,
    estimate_ms: Option<i64>,
    findings: &mut Findings,
) -> BTreeMap<String, i16> {
    let mut replicas = BTreeMap::new();

    for topic in &metadata.topics {
        let name = name_of(topic);
        let Some(config) = config_of(configs, name, findings) else { continue };
        let Some(new) = planner.new_topic(topic, config, findings) else { continue };

        if new.replication_factor as usize > planner.image.brokers().count() {
            findings.problem(
                name,
                "the copy needs more brokers",
                "Add brokers, or lower the link's replication.factor.",
            );
        } else if (new.replication_factor as usize) < source_replicas(topic) {
            let what =
                format!("the copy gets {} of the source's {} replicas", new.replication_factor, source_replicas(topic));
            findings.warning(name, what, "Add brokers before you create the link.");
        }
        if topic_id(topic).is_zero() {
            let remedy = "Set inter.broker.protocol.version to 2.8 or later at the source.";
            findings.warning(name, "the topic has no id, so the link may not notice if it is created again", remedy);
        }

        let overrides = new.configs.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let copy = TopicConfig::resolve(overrides, &planner.host.topic_defaults);
        if let Err(why) = check_consistency(&copy) {
            findings.problem(name, why, "Change the link's topic.config settings.");
        }
        check_settings(planner, &new, config, &copy, findings);
        if !planner.link.compares_keys(name) {
            check_tombstones(name, &config.resolve(), estimate_ms, findings);
        }

        if !copy.remote.is_enabled {
            replicas.insert(name.to_owned(), new.replication_factor);
        }
    }
    replicas
}

fn check_settings(
    planner: &TopicPlanner<'_>,
    new: &NewTopic,
    config: &SourceConfig,
    copy: &TopicConfig,
    findings: &mut Findings,
) {
    const REMEDY: &str =
        "If the copy needs it, set it with `millrace topic alter`, or with the link's topic.config.NAME.";

    let topic = &new.name;
    let source_min_isr = config.resolve().min_insync_replicas;
    if source_min_isr > copy.min_insync_replicas {
        let what = format!("{MIN_ISR} is {source_min_isr} at the source, and {} here", copy.min_insync_replicas);
        findings.warning(topic, what, REMEDY);
    }

    for (key, _) in config.0.iter().filter(|(key, source)| source.is_override && *key != MIN_ISR) {
        let is_set =
            planner.link.copied_configs.contains(&key.as_str()) || new.configs.iter().any(|(set, _)| set == key);
        if !is_set && !SOURCE_ONLY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            findings.warning(topic, format!("{key} is not copied"), REMEDY);
        }
    }
}

fn check_tombstones(topic: &str, source: &TopicConfig, estimate_ms: Option<i64>, findings: &mut Findings) {
    let needed_ms = MIN_TOMBSTONE_RETENTION_MS.max(estimate_ms.unwrap_or(0).saturating_mul(ESTIMATE_MARGIN));

    if source.cleanup_policy.compact && source.delete_retention_ms < needed_ms {
        let what =
            format!("the copy fails if it lags by more than delete.retention.ms, {} ms", source.delete_retention_ms);
        let remedy = "Raise that setting at the source first, or add the topic to the link's compare.keys.topics.";
        findings.warning(topic, what, remedy);
    }
}
