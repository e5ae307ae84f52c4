//! The effective config of a topic: its overrides on top of the broker's defaults.

use super::check::{list_items, parse_bool};
use super::remote_config::{RemoteConfig, Retention};
use super::schema_validation::{SchemaValidation, SubjectStrategy};
use super::topic::{TABLE, scale, synonyms};

/// `compression.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionType {
    /// Keeps the producer's codec.
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl CompressionType {
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "producer" => Self::Producer,
            "uncompressed" => Self::Uncompressed,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => return None,
        })
    }
}

/// `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

/// `cleanup.policy`. With neither flag set, no data is ever removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// The effective settings of one topic. Times are in ms and sizes in bytes. −1 means "no limit" where it does in Kafka.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    pub compression_type: CompressionType,
    /// −1: the codec's default.
    pub gzip_level: i32,
    pub lz4_level: i32,
    pub zstd_level: i32,
    pub delete_retention_ms: i64,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    /// Maximum batch size, including the 12-byte prefix.
    pub max_message_bytes: i32,
    /// Maximum size of one record of a compressed batch, without its size field.
    pub max_decompressed_message_bytes: i32,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_after_max_ms: i64,
    pub message_timestamp_before_max_ms: i64,
    pub min_insync_replicas: i32,
    pub remote: RemoteConfig,
    pub retention_bytes: i64,
    pub retention_ms: i64,
    pub schemas: SchemaValidation,
    pub segment_bytes: i32,
    pub segment_ms: i64,
    pub unclean_leader_election_enable: bool,
}

impl Default for TopicConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        TopicConfig {
            cleanup_policy: CleanupPolicy { delete: true, compact: false },
            compression_type: CompressionType::Producer,
            gzip_level: -1,
            lz4_level: 9,
            zstd_level: 3,
            delete_retention_ms: 86_400_000,
            file_delete_delay_ms: 60_000,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            max_compaction_lag_ms: i64::MAX,
            min_compaction_lag_ms: 0,
            min_cleanable_dirty_ratio: 0.5,
            max_message_bytes: 1_048_588,
            max_decompressed_message_bytes: 2_147_483_639,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_after_max_ms: 3_600_000,
            message_timestamp_before_max_ms: i64::MAX,
            min_insync_replicas: 1,
            remote: RemoteConfig::default(),
            retention_bytes: -1,
            retention_ms: 604_800_000,
            schemas: SchemaValidation::default(),
            segment_bytes: 1_073_741_824,
            segment_ms: 604_800_000,
            unclean_leader_election_enable: false,
        }
    }
}

/// The config of a topic without overrides.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct BrokerDefaults(pub TopicConfig);

impl BrokerDefaults {
    /// Derives the defaults from broker settings. `value` returns a setting's effective value, or `None` if it is
    /// unset.
    pub fn from_broker(value: impl Fn(&str) -> Option<String>) -> Self {
        let mut config = TopicConfig::default();
        for def in TABLE {
            let found = synonyms(def.name).iter().find_map(|(key, unit)| value(key).map(|v| scale(&v, *unit)));
            if let Some(found) = found {
                config.set(def.name, &found);
            }
        }
        BrokerDefaults(config)
    }
}

impl TopicConfig {
    /// Applies the topic's overrides to the broker's defaults. Values were validated before they were stored, so one
    /// that does not parse counts as unset.
    pub fn resolve<K: AsRef<str>, V: AsRef<str>>(
        overrides: impl IntoIterator<Item = (K, V)>,
        broker: &BrokerDefaults,
    ) -> TopicConfig {
        let mut config = broker.0.clone();
        let mut internal_segment_bytes = None;
        for (key, value) in overrides {
            if key.as_ref() == "internal.segment.bytes" {
                internal_segment_bytes = value.as_ref().trim().parse().ok();
            } else {
                config.set(key.as_ref(), value.as_ref());
            }
        }
        config.segment_bytes = internal_segment_bytes.unwrap_or(config.segment_bytes);
        config
    }

    /// The limits of the whole partition, with its uploaded part.
    pub fn retention(&self) -> Retention {
        if !self.cleanup_policy.delete {
            return Retention::UNLIMITED;
        }
        Retention { ms: self.retention_ms, bytes: self.retention_bytes }
    }

    /// The limits of one replica.
    pub fn local_retention(&self) -> Retention {
        self.remote.local_retention(self.retention())
    }

    fn set(&mut self, key: &str, value: &str) {
        fn put_flag(slot: &mut bool, value: &str) {
            *slot = parse_bool(value).unwrap_or(*slot);
        }

        fn put<T: std::str::FromStr>(slot: &mut T, value: &str) {
            if let Ok(parsed) = value.trim().parse() {
                *slot = parsed;
            }
        }

        match key {
            "cleanup.policy" => {
                let items = list_items(value);
                self.cleanup_policy =
                    CleanupPolicy { delete: items.contains(&"delete"), compact: items.contains(&"compact") };
            }
            "compression.type" => {
                self.compression_type = CompressionType::parse(value.trim()).unwrap_or(self.compression_type);
            }
            "compression.gzip.level" => put(&mut self.gzip_level, value),
            "compression.lz4.level" => put(&mut self.lz4_level, value),
            "compression.zstd.level" => put(&mut self.zstd_level, value),
            "confluent.key.schema.validation" => put_flag(&mut self.schemas.key.is_enabled, value),
            "confluent.key.subject.name.strategy" => self.schemas.key.strategy = SubjectStrategy::parse(value),
            "confluent.value.schema.validation" => put_flag(&mut self.schemas.value.is_enabled, value),
            "confluent.value.subject.name.strategy" => self.schemas.value.strategy = SubjectStrategy::parse(value),
            "delete.retention.ms" => put(&mut self.delete_retention_ms, value),
            "file.delete.delay.ms" => put(&mut self.file_delete_delay_ms, value),
            "flush.messages" => put(&mut self.flush_messages, value),
            "flush.ms" => put(&mut self.flush_ms, value),
            "max.compaction.lag.ms" => put(&mut self.max_compaction_lag_ms, value),
            "min.compaction.lag.ms" => put(&mut self.min_compaction_lag_ms, value),
            "min.cleanable.dirty.ratio" => put(&mut self.min_cleanable_dirty_ratio, value),
            "max.decompressed.message.bytes" => put(&mut self.max_decompressed_message_bytes, value),
            "max.message.bytes" => put(&mut self.max_message_bytes, value),
            "message.timestamp.type" => match value.trim() {
                "CreateTime" => self.message_timestamp_type = TimestampType::CreateTime,
                "LogAppendTime" => self.message_timestamp_type = TimestampType::LogAppendTime,
                _ => {}
            },
            "message.timestamp.after.max.ms" => put(&mut self.message_timestamp_after_max_ms, value),
            "message.timestamp.before.max.ms" => put(&mut self.message_timestamp_before_max_ms, value),
            "min.insync.replicas" => put(&mut self.min_insync_replicas, value),
            "local.retention.bytes" => put(&mut self.remote.local_retention.bytes, value),
            "local.retention.ms" => put(&mut self.remote.local_retention.ms, value),
            "remote.copy.lag.bytes" => put(&mut self.remote.copy_lag.bytes, value),
            "remote.copy.lag.ms" => put(&mut self.remote.copy_lag.ms, value),
            "remote.log.copy.disable" => put_flag(&mut self.remote.is_copy_disabled, value),
            "remote.log.delete.on.disable" => put_flag(&mut self.remote.deletes_on_disable, value),
            "remote.log.msk.disable.policy" => {
                self.remote.deletes_on_disable |= value.trim().eq_ignore_ascii_case("Delete");
            }
            "remote.storage.enable" => put_flag(&mut self.remote.is_enabled, value),
            "retention.bytes" => put(&mut self.retention_bytes, value),
            "retention.ms" => put(&mut self.retention_ms, value),
            "segment.bytes" => put(&mut self.segment_bytes, value),
            "segment.ms" => put(&mut self.segment_ms, value),
            "unclean.leader.election.enable" => put_flag(&mut self.unclean_leader_election_enable, value),
            _ => {}
        }
    }
}

/// Validates constraints between several settings of one topic (`LogConfig.validate`).
pub fn check_consistency(config: &TopicConfig) -> Result<(), String> {
    if config.min_compaction_lag_ms > config.max_compaction_lag_ms {
        return Err(format!(
            "min.compaction.lag.ms ({}) must not be greater than max.compaction.lag.ms ({})",
            config.min_compaction_lag_ms, config.max_compaction_lag_ms
        ));
    }
    config.remote.check(config.retention())
}

#[doc(hidden)]
pub use crate::compat::in_config_topic_config::*;
