//! Topic settings of Kafka 4.4 (`TopicConfig.java`, `LogConfig.java`) and the broker settings that provide their
//! defaults (`ServerTopicConfigSynonyms.java`).

use super::def::{Check, ConfigDef, Kind};
use super::schema_validation::{STRATEGIES, TOPIC_NAME_STRATEGY};

const LONG_MAX: &str = "9223372036854775807";

/// Valid values of `compression.type`.
pub const COMPRESSIONS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

const fn def(name: &'static str, kind: Kind, default: &'static str, check: Check, doc: &'static str) -> ConfigDef {
    ConfigDef::new(name, kind, default, check, doc).cluster_wide()
}

/// Every topic setting, sorted by name.
pub static TABLE: &[ConfigDef] = &[
    def("cleanup.policy", Kind::List, "delete", Check::ListOf(&["compact", "delete"], true),
        "Cleanup policy: delete removes data by age and size, compact keeps the latest record of each key; an empty list keeps everything."),
    def("compression.gzip.level", Kind::Int, "-1", Check::BetweenOr(1, 9, -1),
        "Level used when the broker compresses with gzip; -1 is the codec's own default."),
    def("compression.lz4.level", Kind::Int, "9", Check::Between(1, 17), "Level used when the broker compresses with lz4."),
    def("compression.type", Kind::String, "producer", Check::OneOf(COMPRESSIONS),
        "Compression codec of stored batches; producer keeps the producer's codec."),
    def("compression.zstd.level", Kind::Int, "3", Check::Between(-131_072, 22), "Level used when the broker compresses with zstd."),
    def("confluent.key.schema.validation", Kind::Bool, "false", Check::Any,
        "Rejects records whose key has no schema id that is registered under the topic's subject.").hidden(),
    def("confluent.key.subject.name.strategy", Kind::String, TOPIC_NAME_STRATEGY, Check::OneOf(STRATEGIES),
        "The subject that confluent.key.schema.validation requires.").hidden(),
    def("confluent.value.schema.validation", Kind::Bool, "false", Check::Any,
        "Rejects records whose value has no schema id that is registered under the topic's subject.").hidden(),
    def("confluent.value.subject.name.strategy", Kind::String, TOPIC_NAME_STRATEGY, Check::OneOf(STRATEGIES),
        "The subject that confluent.value.schema.validation requires.").hidden(),
    def("delete.retention.ms", Kind::Long, "86400000", Check::AtLeast(0),
        "How long a compacted topic retains tombstones."),
    def("errors.deadletterqueue.group.enable", Kind::Bool, "false", Check::Any,
        "Lets share groups use this topic as a dead-letter queue."),
    def("file.delete.delay.ms", Kind::Long, "60000", Check::AtLeast(0),
        "Maximum time from the deletion, expiry or compaction of a record until its erasure from the disk begins."),
    def("flush.messages", Kind::Long, LONG_MAX, Check::AtLeast(1),
        "Number of records after which a flush is forced. Data is flushed before it is acknowledged unless flush.policy is os.").unused(),
    def("flush.ms", Kind::Long, LONG_MAX, Check::AtLeast(0),
        "Time after which a flush is forced. Data is flushed before it is acknowledged unless flush.policy is os.").unused(),
    def("follower.replication.throttled.replicas", Kind::List, "", Check::ThrottledReplicas,
        "Replicas whose incoming replication is throttled: partition:broker pairs, or * for all."),
    def("index.interval.bytes", Kind::Int, "4096", Check::AtLeast(0),
        "Bytes between index entries. Storage indexes every batch.").unused(),
    def("internal.segment.bytes", Kind::Int, "", Check::Any, "Segment size without a lower limit, for tests.").null().hidden(),
    def("leader.replication.throttled.replicas", Kind::List, "", Check::ThrottledReplicas,
        "Replicas whose outgoing replication is throttled: partition:broker pairs, or * for all."),
    def("local.retention.bytes", Kind::Long, "-2", Check::AtLeast(-2),
        "Size kept on local disks when older data is tiered; -2 means retention.bytes."),
    def("local.retention.ms", Kind::Long, "-2", Check::AtLeast(-2),
        "Age kept on local disks when older data is tiered; -2 means retention.ms."),
    def("max.compaction.lag.ms", Kind::Long, LONG_MAX, Check::AtLeast(1),
        "Maximum time that a record of a compacted topic may stay uncompacted."),
    def("max.decompressed.message.bytes", Kind::Int, "2147483639", Check::Between(1, 2_147_483_639),
        "Maximum size in bytes of one record of a compressed batch, after decompression."),
    def("max.message.bytes", Kind::Int, "1048588", Check::AtLeast(0), "Maximum size in bytes of a record batch, as stored."),
    def("message.timestamp.after.max.ms", Kind::Long, "3600000", Check::AtLeast(0),
        "How far a record's timestamp may be ahead of the broker's clock; not used with LogAppendTime."),
    def("message.timestamp.before.max.ms", Kind::Long, LONG_MAX, Check::AtLeast(0),
        "How far a record's timestamp may be behind the broker's clock; not used with LogAppendTime."),
    def("message.timestamp.type", Kind::String, "CreateTime", Check::OneOf(&["CreateTime", "LogAppendTime"]),
        "Whether records carry the producer's create time or the broker's append time."),
    def("min.cleanable.dirty.ratio", Kind::Double, "0.5", Check::Ratio(0.0, 1.0),
        "Minimum ratio of uncompacted data at which a compacted topic is cleaned."),
    def("min.compaction.lag.ms", Kind::Long, "0", Check::AtLeast(0),
        "Minimum time that a record of a compacted topic stays uncompacted."),
    def("min.insync.replicas", Kind::Int, "1", Check::AtLeast(1),
        "Minimum ISR size, including the leader, for a write with acks=all."),
    def("preallocate", Kind::Bool, "false", Check::Any, "Preallocates segment files. Storage manages its own files.").unused(),
    def("remote.copy.lag.bytes", Kind::Long, "-1", Check::AtLeast(-1),
        "Size that newer data of a tiered topic must reach before older data is copied to remote storage; -1 means the local retention."),
    def("remote.copy.lag.ms", Kind::Long, "0", Check::AtLeast(-1),
        "Age that data of a tiered topic must reach before it is copied to remote storage; -1 means the local retention."),
    def("remote.log.copy.disable", Kind::Bool, "false", Check::Any,
        "Stops copying data of a tiered topic to remote storage."),
    def("remote.log.delete.on.disable", Kind::Bool, "false", Check::Any,
        "Deletes remote data when tiering of a topic is turned off."),
    def("remote.log.msk.disable.policy", Kind::String, "", Check::OneOfAnyCase(&["Delete", "None"]),
        "Amazon MSK's form of remote.log.delete.on.disable: Delete means true.").null().hidden(),
    def("remote.storage.enable", Kind::Bool, "false", Check::Any,
        "Copies the topic to remote storage, so that only its newest data needs local disks."),
    def("retention.bytes", Kind::Long, "-1", Check::Any, "Size per partition above which the oldest data is dropped; -1 sets no limit."),
    def("retention.ms", Kind::Long, "604800000", Check::AtLeast(-1), "Age above which data is dropped; -1 sets no limit."),
    def("segment.bytes", Kind::Int, "1073741824", Check::AtLeast(1_048_576),
        "Bytes after which the newest records of a compacted topic become eligible for cleaning; also the maximum size of one batch."),
    def("segment.index.bytes", Kind::Int, "10485760", Check::AtLeast(4),
        "Size of an offset index file. Storage has no such files.").unused(),
    def("segment.jitter.ms", Kind::Long, "0", Check::AtLeast(0),
        "Maximum jitter subtracted from segment.ms. Partitions have no segment files: retention deletes individual batches.").unused(),
    def("segment.ms", Kind::Long, "604800000", Check::AtLeast(1),
        "Time after which the newest records of a compacted topic become eligible for cleaning."),
    def("unclean.leader.election.enable", Kind::Bool, "false", Check::Any,
        "Lets an out-of-sync replica become leader when no other is available, which can lose records."),
];

/// The conversion from a broker setting's unit to the topic setting's unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scale {
    Same,
    MinutesToMs,
    HoursToMs,
}

/// The broker settings that provide a topic setting's default, in order of precedence.
pub fn synonyms(topic_key: &str) -> &'static [(&'static str, Scale)] {
    use Scale::{HoursToMs, MinutesToMs, Same};
    match topic_key {
        "cleanup.policy" => &[("log.cleanup.policy", Same)],
        "compression.gzip.level" => &[("compression.gzip.level", Same)],
        "compression.lz4.level" => &[("compression.lz4.level", Same)],
        "compression.type" => &[("compression.type", Same)],
        "compression.zstd.level" => &[("compression.zstd.level", Same)],
        "delete.retention.ms" => &[("log.cleaner.delete.retention.ms", Same)],
        "file.delete.delay.ms" => &[("log.segment.delete.delay.ms", Same)],
        "flush.messages" => &[("log.flush.interval.messages", Same)],
        "flush.ms" => &[("log.flush.interval.ms", Same), ("log.flush.scheduler.interval.ms", Same)],
        "index.interval.bytes" => &[("log.index.interval.bytes", Same)],
        "local.retention.bytes" => &[("log.local.retention.bytes", Same)],
        "local.retention.ms" => &[("log.local.retention.ms", Same)],
        "max.compaction.lag.ms" => &[("log.cleaner.max.compaction.lag.ms", Same)],
        "max.decompressed.message.bytes" => &[("max.decompressed.message.bytes", Same)],
        "max.message.bytes" => &[("message.max.bytes", Same)],
        "message.timestamp.after.max.ms" => &[("log.message.timestamp.after.max.ms", Same)],
        "message.timestamp.before.max.ms" => &[("log.message.timestamp.before.max.ms", Same)],
        "message.timestamp.type" => &[("log.message.timestamp.type", Same)],
        "min.cleanable.dirty.ratio" => &[("log.cleaner.min.cleanable.ratio", Same)],
        "min.compaction.lag.ms" => &[("log.cleaner.min.compaction.lag.ms", Same)],
        "min.insync.replicas" => &[("min.insync.replicas", Same)],
        "preallocate" => &[("log.preallocate", Same)],
        "remote.copy.lag.bytes" => &[("log.remote.copy.lag.bytes", Same)],
        "remote.copy.lag.ms" => &[("log.remote.copy.lag.ms", Same)],
        "retention.bytes" => &[("log.retention.bytes", Same)],
        "retention.ms" => {
            &[("log.retention.ms", Same), ("log.retention.minutes", MinutesToMs), ("log.retention.hours", HoursToMs)]
        }
        "segment.bytes" => &[("log.segment.bytes", Same)],
        "segment.index.bytes" => &[("log.index.size.max.bytes", Same)],
        "segment.jitter.ms" => &[("log.roll.jitter.ms", Same), ("log.roll.jitter.hours", HoursToMs)],
        "segment.ms" => &[("log.roll.ms", Same), ("log.roll.hours", HoursToMs)],
        "unclean.leader.election.enable" => &[("unclean.leader.election.enable", Same)],
        _ => &[],
    }
}

/// Converts a broker setting's value to the topic setting's unit. A non-numeric value is returned unchanged.
pub fn scale(value: &str, scale: Scale) -> String {
    let factor: i64 = match scale {
        Scale::Same => return value.to_owned(),
        Scale::MinutesToMs => 60_000,
        Scale::HoursToMs => 3_600_000,
    };
    match value.trim().parse::<i64>() {
        Ok(n) if n < 0 => n.to_string(),
        Ok(n) => n.saturating_mul(factor).to_string(),
        Err(_) => value.to_owned(),
    }
}
