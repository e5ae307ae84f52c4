//! Maps a topic's configuration to log settings.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::config::{CompressionType, TopicConfig};
use millrace_store::{LogStore, Observer, Plog, PlogId, RetentionClass, StoreError};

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

    match config.local_retention().ms {
        ..0 => RetentionClass::Forever,
        0..=HOUR_MS => RetentionClass::Hour,
        ms if ms <= 6 * HOUR_MS => RetentionClass::SixHours,
        ms if ms <= DAY_MS => RetentionClass::Day,
        ms if ms <= 7 * DAY_MS => RetentionClass::Week,
        ms if ms <= 31 * DAY_MS => RetentionClass::Month,
        _ => RetentionClass::Forever,
    }
}

pub(crate) fn delete_delay(config: &TopicConfig) -> Duration {
    Duration::from_millis(config.file_delete_delay_ms.max(0).unsigned_abs())
}

/// Opens or creates a log with the storage settings of its topic.
pub(crate) fn open_plog(
    store: &dyn LogStore,
    id: PlogId,
    config: &TopicConfig,
    observer: Arc<dyn Observer>,
) -> Result<Arc<dyn Plog>, StoreError> {
    let plog = store.open(id, retention_class(config), observer)?;
    plog.set_delete_delay(delete_delay(config));
    Ok(plog)
}
