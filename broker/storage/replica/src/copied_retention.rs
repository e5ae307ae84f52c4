//! The retention of copied records after their promotion.
//!
//! Kafka deletes whole segments, so it keeps records beyond their limits, and groups may still have to read those. The
//! copy does not know where the segments ended. It keeps a record until the longest possible segment would be deleted.

use millrace_metadata::config::Retention;

use crate::partition::Partition;

/// Kafka's defaults.
const SEGMENT_MS: i64 = 7 * 24 * 3_600_000;
const SEGMENT_BYTES: i32 = 1 << 30;

impl Partition {
    /// Whether the record at `offset` has come from a link.
    pub fn is_copied(&self, offset: i64) -> bool {
        let image = self.shared().image();
        let Some(copy) = image.topic_by_id(&self.key().0).and_then(|topic| topic.copy.as_ref()) else { return false };

        copy.is_read_only() || copy.promoted_ends.get(self.index() as usize).is_some_and(|end| offset < *end)
    }

    /// The limits of the copied records, if the partition's own limits keep `kept_bytes`.
    ///
    /// The first applies if it deletes them all, because the last segment has the topic's present settings. Otherwise the
    /// second applies, because an earlier segment can date from before those were lowered.
    pub fn copied_retentions(&self, kept_bytes: u64) -> [Retention; 2] {
        let retention = self.retention();
        // Kafka also deletes its active segment once all records have expired.
        if kept_bytes == 0 {
            return [retention; 2];
        }

        let config = self.log().config();
        let last = (config.segment_ms, config.segment_bytes);
        let earlier = (config.segment_ms.max(SEGMENT_MS), config.segment_bytes.max(SEGMENT_BYTES));
        [last, earlier].map(|(ms, bytes)| Retention {
            ms: if retention.ms < 0 { retention.ms } else { retention.ms.saturating_add(ms) },
            bytes: i64::from(bytes).saturating_add_unsigned(kept_bytes),
        })
    }
}
