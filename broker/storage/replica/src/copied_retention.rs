//! The retention of copied records after their promotion.
//!
//! Kafka deletes whole segments, so it keeps records beyond their limits, and groups may still have to read those. The
//! copy does not know where the segments ended. It keeps a record until the longest possible segment would be deleted.

use millrace_metadata::config::Retention;

use crate::partition::Partition;

impl Partition {
    /// Whether the record at `offset` has come from a link.
    pub fn is_copied(&self, offset: i64) -> bool {
        let image = self.shared().image();
        let Some(copy) = image.topic_by_id(&self.key().0).and_then(|topic| topic.copy.as_ref()) else { return false };

        copy.is_read_only() || copy.promoted_ends.get(self.index() as usize).is_some_and(|end| offset < *end)
    }

    /// The limits of the copied records, if the partition's own limits keep `kept_bytes`.
    pub fn copied_retention(&self, kept_bytes: u64) -> Retention {
        let retention = self.retention();
        // Kafka also deletes its active segment once all records have expired.
        if kept_bytes == 0 {
            return retention;
        }

        let config = self.log().config();
        Retention {
            ms: if retention.ms < 0 { retention.ms } else { retention.ms.saturating_add(config.segment_ms) },
            bytes: i64::from(config.segment_bytes).saturating_add_unsigned(kept_bytes),
        }
    }
}
