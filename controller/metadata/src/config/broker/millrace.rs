//! Millrace-specific settings, the authorizer's settings (`StandardAuthorizer.java`), and the throttles that Kafka
//! accepts only dynamically (`QuotaConfig.java`).

use super::def;
use crate::config::def::Kind::{Bool, Double, Int, List, Long, String};
use crate::config::def::{Check, ConfigDef};

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    def("accept.lost.log.dirs", List, "", Check::Distinct(true),
        "Ids of missing data directories whose unreplicated partitions may restart empty.").low(),
    def("allow.everyone.if.no.acl.found", Bool, "false", Check::Any,
        "Allows access to resources that no ACL covers. Applies only if an authorizer is set.").hidden(),
    def("allow.sasl.without.tls", Bool, "false", Check::Any,
        "Allows remote clients to authenticate over SASL_PLAINTEXT, which exposes all traffic to eavesdroppers."),
    def("flush.policy", String, "sync", Check::OneOf(&["sync", "os"]),
        "When a write counts as stored: sync waits until it is on disk, os until the operating system has it.").high(),
    def("follower.replication.throttled.rate", Long, "9223372036854775807", Check::AtLeast(0),
        "Maximum bytes per second of incoming replication for throttled replicas.").cluster_wide(),
    def("http.listeners", List, "127.0.0.1:9644", Check::Distinct(true),
        "Addresses, as host:port, of the HTTP health and metrics endpoints; empty disables them.").high(),
    def("leader.replication.throttled.rate", Long, "9223372036854775807", Check::AtLeast(0),
        "Maximum bytes per second of outgoing replication for throttled replicas.").cluster_wide(),
    def("log.dir.max.bytes", Long, "9223372036854775807", Check::AtLeast(268_435_456),
        "Maximum size of the files in each data directory. A directory that reaches it is treated like a full disk."),
    def("log.scrub.bytes.per.second", Long, "8388608", Check::AtLeast(0),
        "Rate at which each data directory is read in the background to verify its checksums; 0 turns this off.").cluster_wide(),
    def("logging.format", String, "text", Check::OneOf(&["json", "text"]),
        "Log format: text, or json with one object per line.").low(),
    def("memory.limit", Long, "268435456", Check::AtLeast(67_108_864),
        "Memory budget in bytes for requests, unflushed data and caches.").high(),
    def("metrics.exclude.topics", List, "", Check::Distinct(true),
        "Topics that get no per-topic metrics; a trailing * matches a prefix. Their traffic still counts in the broker's metrics.").cluster_wide(),
    def("metrics.level", String, "DEFAULT",
        Check::OneOf(&["DEFAULT", "PER_BROKER", "PER_TOPIC_PER_BROKER", "PER_TOPIC_PER_PARTITION"]),
        "Detail level of metrics. Each level includes the previous ones.").cluster_wide(),
    def("metrics.max.series", Int, "100000", Check::AtLeast(1_000),
        "Maximum number of series in one scrape. A separate series counts the omitted ones.").cluster_wide(),
    def("metrics.names", List, "millrace", Check::ListOf(&["jmx", "millrace", "msk"], false),
        "Metric naming schemes to export: Millrace's own, Kafka's under the usual JMX exporter rules, and those of Amazon MSK's open monitoring.").cluster_wide(),
    def("otlp.endpoint", String, "", Check::Any,
        "OpenTelemetry collector that receives metrics and traces over gRPC, as http://host:4317; empty disables the export.").null().cluster_wide(),
    def("otlp.traces.ratio", Double, "0.01", Check::Ratio(0.0, 1.0),
        "Fraction of requests that are traced. Applies only if otlp.endpoint is set.").cluster_wide(),
    def("replica.alter.log.dirs.io.max.bytes.per.second", Long, "9223372036854775807", Check::AtLeast(0),
        "Maximum bytes per second moved between log directories.").cluster_wide(),
    def("sasl.aws.msk.iam.keys.location", String, "", Check::Any,
        "JSON file with the access keys and permissions of clients that authenticate with AWS_MSK_IAM or call aws.listeners.").null(),
    def("super.users", String, "", Check::Any,
        "Principals that bypass ACLs, as User:admin;User:broker. Applies only if an authorizer is set.").hidden(),
];
