//! Decides whether a log is due for cleaning, and up to which offset (`LogCleanerManager.java`).

use std::ops::Range;

use millrace_store::{BatchMeta, KvBatch, StoreError};

use crate::partition_log::{LogLocation, PartitionLog};
use crate::rows;

/// Extents or batches per lookup.
const CHUNK: usize = 1024;
pub(super) const NEVER: i64 = i64::MAX;

/// The cleaner's stored position in one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// Below this offset each key occurs once.
    pub clean_end: i64,
    /// The earliest delete horizon below `clean_end`, in ms since 1970.
    pub next_horizon_ms: i64,
    /// The start of the active segment. The log has no segment files, but like Kafka's it leaves its newest records
    /// alone until they reach `segment.bytes` or `segment.ms`.
    pub active_start: i64,
    /// When the cleaner first saw a record in the active segment, in ms since 1970.
    pub active_since_ms: i64,
}

impl Checkpoint {
    fn load(location: &LogLocation) -> Result<Checkpoint, StoreError> {
        let stored = rows::get_cleaner(&*location.dir.rows()?, location.plog.id())?;
        let [clean_end, next_horizon_ms, active_start, active_since_ms] = stored.unwrap_or([0, NEVER, 0, NEVER]);
        Ok(Checkpoint { clean_end, next_horizon_ms, active_start, active_since_ms })
    }

    /// Not synced: an older checkpoint only repeats work.
    pub fn store(self, location: &LogLocation) -> Result<(), StoreError> {
        let mut out = KvBatch::default();
        let numbers = [self.clean_end, self.next_horizon_ms, self.active_start, self.active_since_ms];
        rows::put_cleaner(&mut out, location.plog.id(), numbers);
        location.dir.rows()?.write(out, false)
    }
}

/// A pass that is due.
#[derive(Debug, Clone, Copy)]
pub struct CleaningPlan {
    pub(super) checkpoint: Checkpoint,
    /// Records from this offset on stay untouched.
    pub(super) until: i64,
    /// Whether the pass may remove tombstones and markers. A replica that has yet to copy them must not miss them.
    pub may_expire: bool,
    /// Bytes that the pass cleans for the first time.
    pub dirty_bytes: u64,
    pub dirty_ratio: f64,
}

impl PartitionLog {
    /// `None` if the log is not compacted or not due. `max_segment_bytes` caps `segment.bytes`. Blocks on disk.
    pub fn plan_cleaning(
        &self,
        (high_watermark, may_expire): (i64, bool),
        max_segment_bytes: u64,
        now_ms: i64,
    ) -> Result<Option<CleaningPlan>, StoreError> {
        let (config, location, bounds) = (self.config(), self.location(), self.bounds());
        if !config.cleanup_policy.compact || bounds.bytes == 0 {
            return Ok(None);
        }
        let stored = Checkpoint::load(&location)?;
        let within = |offset: i64| offset.clamp(bounds.log_start, bounds.end);
        let mut checkpoint =
            Checkpoint { clean_end: within(stored.clean_end), active_start: within(stored.active_start), ..stored };
        let is_overdue = |offset: i64| -> Result<bool, StoreError> {
            let first = self.index(offset, 1)?.pop().filter(|batch| batch.max_timestamp >= 0);
            Ok(first.is_some_and(|batch| now_ms.saturating_sub(batch.max_timestamp) > config.max_compaction_lag_ms))
        };
        if checkpoint.active_start < bounds.end {
            checkpoint.active_since_ms = checkpoint.active_since_ms.min(now_ms);
            let max_bytes = max_segment_bytes.min(config.segment_bytes.unsigned_abs().into());
            if now_ms - checkpoint.active_since_ms >= config.segment_ms.min(config.max_compaction_lag_ms)
                || self.bytes_between(checkpoint.active_start, bounds.end)? >= max_bytes
                || is_overdue(checkpoint.active_start)?
            {
                (checkpoint.active_start, checkpoint.active_since_ms) = (bounds.end, NEVER);
            }
        }
        if checkpoint != stored {
            checkpoint.store(&location)?;
        }
        let has_expired_tombstones = may_expire && checkpoint.next_horizon_ms <= now_ms;
        if checkpoint.active_start <= checkpoint.clean_end && !has_expired_tombstones {
            return Ok(None);
        }
        self.load()?;
        let stable = self.last_stable_offset(high_watermark.min(bounds.durable_end)).unwrap_or(bounds.log_start);
        let mut until = checkpoint.active_start.max(checkpoint.clean_end).min(stable);
        if config.min_compaction_lag_ms > 0 {
            let newest_ms = now_ms.saturating_sub(config.min_compaction_lag_ms);
            // Without append times, batches without timestamps count as old.
            let old_end =
                || Ok(self.append_times(stable, now_ms)?.map_or(i64::MAX, |times| times.end_before(newest_ms)));
            until = self.first_newer(checkpoint.clean_end..until, newest_ms, old_end)?;
        }
        let dirty_bytes = self.bytes_between(checkpoint.clean_end, until)?;
        let dirty_ratio = dirty_bytes as f64 / self.bytes_between(bounds.log_start, until)?.max(1) as f64;
        let is_dirty =
            dirty_bytes > 0 && (dirty_ratio >= config.min_cleanable_dirty_ratio || is_overdue(checkpoint.clean_end)?);
        // After a restart the high watermark may still be below what was cleaned.
        let is_due = (is_dirty || has_expired_tombstones) && until >= checkpoint.clean_end;
        // A pass that is due only for its horizons leaves the dirty range alone. New horizons would cause the next pass.
        let (until, dirty_bytes) = if is_dirty { (until, dirty_bytes) } else { (checkpoint.clean_end, 0) };
        Ok(is_due.then_some(CleaningPlan { checkpoint, until, may_expire, dirty_bytes, dirty_ratio }))
    }

    /// The offset below which each key occurs once. Blocks on disk.
    pub fn clean_end(&self) -> Result<i64, StoreError> {
        Ok(Checkpoint::load(&self.location())?.clean_end)
    }

    /// Bytes of the batches that end in `[from, until)`.
    fn bytes_between(&self, mut from: i64, until: i64) -> Result<u64, StoreError> {
        let mut bytes = 0;
        while from < until {
            let extents = self.extents(from, CHUNK)?;
            let Some(last) = extents.last() else { break };
            for extent in extents.iter().filter(|extent| extent.first_offset < until) {
                let range = from.max(extent.first_offset)..until.min(extent.last_offset + 1);
                bytes += if range == (extent.first_offset..extent.last_offset + 1) {
                    extent.bytes
                } else {
                    let batches = self.index(range.start, CHUNK)?.into_iter();
                    batches.filter(|batch| range.contains(&batch.last_offset)).map(|batch| u64::from(batch.size)).sum()
                };
            }
            from = last.last_offset + 1;
        }
        Ok(bytes)
    }

    /// The start of the first batch in the range with a record after `newest_ms`, or else the range's end. A batch
    /// without timestamps is newer unless it lies below `old_end`.
    fn first_newer(
        &self,
        Range { start: from, end: until }: Range<i64>,
        newest_ms: i64,
        old_end: impl Fn() -> Result<i64, StoreError>,
    ) -> Result<i64, StoreError> {
        let (mut at, mut known_old_end) = (from, None);
        while at < until {
            let batches = self.index(at, CHUNK)?;
            if known_old_end.is_none() && batches.iter().any(|batch| batch.max_timestamp < 0) {
                known_old_end = Some(old_end()?);
            }
            let is_newer = |batch: &&BatchMeta| match batch.max_timestamp {
                ..0 => known_old_end.is_some_and(|end| batch.last_offset >= end),
                timestamp => timestamp > newest_ms,
            };
            if let Some(newer) = batches.iter().find(is_newer) {
                return Ok(newer.base_offset.max(from).min(until));
            }
            at = batches.last().map_or(until, |batch| batch.last_offset + 1);
        }
        Ok(until)
    }
}
