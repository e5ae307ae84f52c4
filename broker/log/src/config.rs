//! Maps a topic's configuration to log settings.

use millrace_metadata::config::{CompressionType, TopicConfig};
use millrace_store::RetentionClass;

pub use millrace_metadata::config::TimestampType;
pub use millrace_records::Compression;

/// The codec that this topic stores batches with; `None` keeps the producer's.
pub fn topic_compression(config: &TopicConfig) -> Option<Compression> {
    Some(match config.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Compression::None,
        CompressionType::Gzip => Compression::Gzip(config.gzip_level),
        CompressionType::Snappy => Compression::Snappy,
        CompressionType::Lz4 => Compression::Lz4(config.lz4_level),
        CompressionType::Zstd => Compression::Zstd(config.zstd_level),
    })
}

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Logs of one retention class share files, because their data expires at about the same time.
pub fn retention_class(config: &TopicConfig) -> RetentionClass {
    if config.cleanup_policy.compact {
        return RetentionClass::Compact;
    }
    if !config.cleanup_policy.delete || config.retention_ms < 0 {
        return RetentionClass::Forever;
    }

    match config.retention_ms {
        ..=HOUR_MS => RetentionClass::Hour,
        ms if ms <= 6 * HOUR_MS => RetentionClass::SixHours,
        ms if ms <= DAY_MS => RetentionClass::Day,
        ms if ms <= 7 * DAY_MS => RetentionClass::Week,
        ms if ms <= 31 * DAY_MS => RetentionClass::Month,
        _ => RetentionClass::Forever,
    }
}
