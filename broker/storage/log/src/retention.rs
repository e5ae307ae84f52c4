//! Retention by size and by time, batch by batch and never past the high watermark.
//! Kafka: `UnifiedLog.deleteOldSegments`, which does the same with whole segments.

use std::ops::Range;

use millrace_metadata::config::Retention;
use millrace_store::{BatchMeta, EXTENT_BATCHES, Extent, StoreError};

use crate::partition_log::PartitionLog;

/// Extents or batches per lookup. A check usually ends within the first few.
const CHUNK: usize = 64;

impl PartitionLog {
    /// Advances the log start offset past the batches that retention no longer keeps. Returns the new offset if it
    /// changed; may block on disk.
    pub fn apply_retention(&self, high_watermark: i64, now_ms: i64) -> Result<Option<i64>, StoreError> {
        let log_start = self.log_start();
        let new_start = self.retained_from(log_start..high_watermark, self.config().retention(), now_ms)?;
        if new_start <= log_start {
            return Ok(None);
        }

        self.set_log_start(new_start)?;
        Ok(Some(new_start))
    }

    /// The first offset that `retention` keeps of a log that consists of the local batches from `deletable.start` on.
    /// `deletable.end` must not pass the high watermark. May block on disk.
    pub fn retained_from(&self, deletable: Range<i64>, retention: Retention, now_ms: i64) -> Result<i64, StoreError> {
        let bounds = self.bounds();
        let by_size = retention.bytes >= 0 && bounds.bytes > retention.bytes as u64;
        let by_time = retention.ms >= 0;
        if bounds.bytes == 0 || deletable.is_empty() || !(by_size || by_time) {
            return Ok(deletable.start);
        }

        let is_whole_log = deletable.start <= bounds.log_start;
        let bytes =
            if is_whole_log || !by_size { bounds.bytes } else { self.bytes_between(deletable.start, bounds.end)? };
        let expired_before = if by_time { now_ms.saturating_sub(retention.ms) } else { i64::MIN };
        let append_times = self.append_times_if_needed(deletable.end, now_ms)?;
        let mut scan = RetentionScan {
            limit: deletable.end,
            excess_bytes: if by_size { bytes as i64 - retention.bytes } else { -1 },
            expired_before,
            appended_before_end: append_times.end_before(expired_before),
            new_start: deletable.start,
        };

        // Scan whole extents first, then the batches of the first extent that must partly stay.
        // An extent's max timestamp says nothing about its batches without one, so stop where their age is unknown.
        let whole_until = if append_times.is_empty() { i64::MAX } else { scan.appended_before_end };
        let from = scan.walk(deletable.start, |from| {
            let extents = self.extents(from, CHUNK)?.into_iter();
            Ok(extents.take_while(|extent| extent.last_offset < whole_until || extent.max_timestamp < 0).collect())
        })?;
        scan.walk(from, |from| Ok(self.index(from, CHUNK)?.into_iter().map(as_extent).collect()))?;
        debug_assert!(scan.new_start <= deletable.end, "retention and eviction stop at the end of the deletable range");
        Ok(scan.new_start)
    }

    /// Bytes of the batches that end in `[from, until)`; may block on disk.
    pub fn bytes_between(&self, mut from: i64, until: i64) -> Result<u64, StoreError> {
        let mut bytes = 0;
        while from < until {
            let extents = self.extents(from, EXTENT_BATCHES)?;
            let Some(last) = extents.last() else { break };
            for extent in extents.iter().filter(|extent| extent.first_offset < until) {
                let range = from.max(extent.first_offset)..until.min(extent.last_offset + 1);
                bytes += if range == (extent.first_offset..extent.last_offset + 1) {
                    extent.bytes
                } else {
                    let batches = self.index(range.start, EXTENT_BATCHES)?.into_iter();
                    batches.filter(|batch| range.contains(&batch.last_offset)).map(|batch| u64::from(batch.size)).sum()
                };
            }

            from = last.last_offset + 1;
        }

        Ok(bytes)
    }
}

/// A batch as an extent of its own.
fn as_extent(batch: BatchMeta) -> Extent {
    let BatchMeta { base_offset, last_offset, max_timestamp, size, .. } = batch;
    Extent { first_offset: base_offset, last_offset, bytes: u64::from(size), max_timestamp }
}

/// Scans from the log start offset for the prefix that may be deleted.
struct RetentionScan {
    /// Batches from this offset on stay.
    limit: i64,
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
        if end > self.limit || (excess_bytes < 0 && extent.max_timestamp >= self.expired_before) {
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
