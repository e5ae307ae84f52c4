//! Millrace's own settings, those of Kafka's authorizer (`StandardAuthorizer.java`), and the throttles that Kafka has only
//! as dynamic settings (`QuotaConfig.java`).

use super::def;
use crate::config::def::Kind::{Bool, Double, Int, List, Long, String};
use crate::config::def::{Check, ConfigDef};

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    def("accept.lost.log.dirs", List, "", Check::Distinct(true),
        "Ids of missing data directories whose unreplicated partitions start again without their records.").low(),
    def("allow.everyone.if.no.acl.found", Bool, "false", Check::Any,
        "Whether everybody may use what no access rule covers; counts where an authorizer is set.").hidden(),
    def("allow.sasl.without.tls", Bool, "false", Check::Any,
        "Whether clients on other machines may log in over SASL_PLAINTEXT, where others on the way read everything."),
    def("flush.policy", String, "sync", Check::OneOf(&["sync", "os"]),
        "When a write counts as stored: sync after it is on the disk, os after the operating system has it.").high(),
    def("follower.replication.throttled.rate", Long, "9223372036854775807", Check::AtLeast(0),
        "Most bytes per second of incoming replication for throttled replicas.").cluster_wide(),
    def("http.listeners", List, "127.0.0.1:9644", Check::Distinct(true),
        "Addresses, host:port, for health and metrics over HTTP; empty for none.").high(),
    def("leader.replication.throttled.rate", Long, "9223372036854775807", Check::AtLeast(0),
        "Most bytes per second of outgoing replication for throttled replicas.").cluster_wide(),
    def("log.scrub.bytes.per.second", Long, "8388608", Check::AtLeast(0),
        "Rate at which each data directory is read in the background to verify its checksums; 0 turns this off.").cluster_wide(),
    def("logging.format", String, "text", Check::OneOf(&["json", "text"]),
        "How the log is written: lines for people, or JSON objects, one a line.").low(),
    def("memory.limit", Long, "268435456", Check::AtLeast(67_108_864),
        "Memory in bytes that requests, unflushed data and caches share.").high(),
    def("metrics.exclude.topics", List, "", Check::Distinct(true),
        "Topics without metrics of their own; a name that ends with * stands for all that begin so. What they carry still counts in the broker's metrics.").cluster_wide(),
    def("metrics.level", String, "DEFAULT",
        Check::OneOf(&["DEFAULT", "PER_BROKER", "PER_TOPIC_PER_BROKER", "PER_TOPIC_PER_PARTITION"]),
        "How detailed metrics are; each level has all of those before it.").cluster_wide(),
    def("metrics.max.series", Int, "100000", Check::AtLeast(1_000),
        "Most series that one scrape answers with; how many were left out is a series of its own.").cluster_wide(),
    def("metrics.names", List, "millrace", Check::ListOf(&["jmx", "millrace", "msk"], false),
        "Names under which metrics are shown: Millrace's own, those that the usual rules of the JMX exporter give Kafka's, and those of Amazon MSK's open monitoring.").cluster_wide(),
    def("otlp.endpoint", String, "", Check::Any,
        "Address of an OpenTelemetry collector, http://host:4317, to which metrics and traces are sent over gRPC; empty for none.").null().cluster_wide(),
    def("otlp.traces.ratio", Double, "0.01", Check::Ratio(0.0, 1.0),
        "Share of the requests of which traces tell; counts where otlp.endpoint is set.").cluster_wide(),
    def("replica.alter.log.dirs.io.max.bytes.per.second", Long, "9223372036854775807", Check::AtLeast(0),
        "Most bytes per second that are moved between log directories.").cluster_wide(),
    def("sasl.aws.msk.iam.keys.location", String, "", Check::Any,
        "File with the access keys of clients that log in with AWS_MSK_IAM, and what they may do, as JSON.").null(),
    def("super.users", String, "", Check::Any,
        "Principals that may do everything, as User:admin;User:broker; count where an authorizer is set.").hidden(),
];
