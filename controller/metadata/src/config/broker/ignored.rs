//! Plug-in, removed and renamed settings that existing configuration files contain.

/// Settings and their successors.
pub const RENAMED: [(&str, &[&str]); 5] = [
    ("brokerid", &["broker.id"]),
    ("delegation.token.master.key", &["delegation.token.secret.key"]),
    ("log.file.size", &["log.segment.bytes"]),
    (
        "log.message.timestamp.difference.max.ms",
        &["log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms"],
    ),
    ("log.retention.size", &["log.retention.bytes"]),
];

/// Prefixes of plug-in and tool settings, which Kafka passes on without parsing.
const PLUGIN_PREFIXES: &[&str] = &[
    "client.quota.callback.",
    "confluent.",
    "cruise.control.",
    "kafka.metrics.",
    "kafka.csv.metrics.",
    "kafka.graphite.metrics.",
    "metrics.jmx.",
    "rlmm.config.",
    "rsm.config.",
    "strimzi.",
];

/// Settings that Kafka has removed and ignores.
const REMOVED: &[&str] = &[
    "auto.include.jmx.reporter",
    "broker.id.generation.enable",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "controller.message.queue.size",
    "eligible.leader.replicas.enable",
    "group.coordinator.new.enable",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.cleanup.interval.mins",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "offsets.commit.required.acks",
    "quota.consumer.default",
    "quota.producer.default",
    "replica.lag.max.messages",
    "reserved.broker.max.id",
];
const REMOVED_PREFIXES: &[&str] = &["password.encoder.", "zookeeper."];

/// Whether a setting that is missing from the tables is ignored. Any other unknown setting is an error.
pub fn is_ignored(key: &str) -> bool {
    PLUGIN_PREFIXES.iter().chain(REMOVED_PREFIXES).any(|prefix| key.starts_with(prefix)) || REMOVED.contains(&key)
}
