//! Retention by size and by time, batch by batch and never past the high watermark.
//! Kafka: `UnifiedLog.deleteOldSegments`, which does the same with whole segments.

use millrace_store::{BatchMeta, Extent, StoreError};

use crate::partition_log::PartitionLog;

/// Extents or batches per lookup. A check usually ends within the first few.
const CHUNK: usize = 64;

impl PartitionLog {
    /// Advances the log start offset past the batches that retention no longer keeps. Returns the new offset if it
    /// changed; may block on disk.
    pub fn apply_retention(&self, high_watermark: i64, now_ms: i64) -> Result<Option<i64>, StoreError> {
        let config = self.config();
        let bounds = self.bounds();
        let by_size = config.retention_bytes >= 0 && bounds.bytes > config.retention_bytes as u64;
        let by_time = config.retention_ms >= 0;
        if !config.cleanup_policy.delete || bounds.bytes == 0 || !(by_size || by_time) {
            return Ok(None);
        }

        let expired_before = if by_time { now_ms.saturating_sub(config.retention_ms) } else { i64::MIN };
        let append_times = self.append_times_if_needed(high_watermark, now_ms)?;
        let mut scan = RetentionScan {
            high_watermark,
            excess_bytes: if by_size { (bounds.bytes - config.retention_bytes as u64) as i64 } else { -1 },
            expired_before,
            appended_before_end: append_times.end_before(expired_before),
            new_start: bounds.log_start,
        };

        // Scan whole extents first, then the batches of the first extent that must partly stay.
        // An extent's max timestamp says nothing about its batches without one, so stop where their age is unknown.
        let whole_until = if append_times.is_empty() { i64::MAX } else { scan.appended_before_end };
        let whole = |extent: &Extent| extent.last_offset < whole_until || extent.max_timestamp < 0;
        let extents = |from| Ok(self.extents(from, CHUNK)?.into_iter().take_while(whole).collect());
        let from = scan.walk(bounds.log_start, extents)?;
        scan.walk(from, |from| Ok(self.index(from, CHUNK)?.into_iter().map(as_extent).collect()))?;
        if scan.new_start <= bounds.log_start {
            return Ok(None);
        }

        self.set_log_start(scan.new_start)?;
        Ok(Some(scan.new_start))
    }
}

/// A batch as an extent of its own.
fn as_extent(batch: BatchMeta) -> Extent {
    let BatchMeta { base_offset, last_offset, max_timestamp, size, .. } = batch;
    Extent { first_offset: base_offset, last_offset, bytes: u64::from(size), max_timestamp }
}

/// Scans from the log start offset for the prefix that may be deleted.
struct RetentionScan {
    high_watermark: i64,
    /// Bytes above `retention.bytes`; negative once the size limit allows no more deletion.
    excess_bytes: i64,
    /// Batches whose newest record is older than this have expired.
    expired_before: i64,
    /// Batches without timestamps have expired below this offset.
    appended_before_end: i64,
    new_start: i64,
}

impl RetentionScan {
    /// Consumes the extents that `next` lists from an offset on, until one must stay or none is left. Returns the
    /// offset reached.
    fn walk(
        &mut self,
        mut from: i64,
        next: impl Fn(i64) -> Result<Vec<Extent>, StoreError>,
    ) -> Result<i64, StoreError> {
        loop {
            let extents = next(from)?;
            for extent in &extents {
                if !self.try_delete(*extent) {
                    return Ok(from);
                }
                from = extent.last_offset + 1;
            }
            if extents.len() < CHUNK {
                return Ok(from);
            }
        }
    }

    /// False if part of the extent must stay, and therefore everything after it.
    fn try_delete(&mut self, extent: Extent) -> bool {
        let end = extent.last_offset + 1;
        let excess_bytes = self.excess_bytes.saturating_sub(extent.bytes as i64);
        if end > self.high_watermark || (excess_bytes < 0 && extent.max_timestamp >= self.expired_before) {
            return false;
        }

        self.excess_bytes = excess_bytes;
        // An extent without timestamps expires by its append times, or else together with the one that follows it.
        if excess_bytes >= 0 || extent.max_timestamp >= 0 {
            self.new_start = end;
        } else {
            self.new_start = self.new_start.max(end.min(self.appended_before_end));
        }
        true
    }
}
