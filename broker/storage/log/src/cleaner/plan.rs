//! Decides whether a log is due for cleaning, and up to which offset (`LogCleanerManager.java`).

use std::ops::Range;

use millrace_records::{BatchView, HEADER_LEN};
use millrace_store::{BatchMeta, KvBatch, ReadSpec, StoreError};

use super::aborted::Aborted;
use crate::location::{DirtyScan, LogVersion};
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
    /// Records below this offset may be gone. It exceeds `clean_end` until the work of an earlier release is repeated.
    pub removed_end: i64,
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
        let [removed_end, next_horizon_ms, active_start, active_since_ms] = stored.unwrap_or([0, NEVER, 0, NEVER]);
        let clean_end = rows::get_verified_clean_end(&*location.dir.rows()?, location.plog.id())?.min(removed_end);
        Ok(Checkpoint { clean_end, removed_end, next_horizon_ms, active_start, active_since_ms })
    }

    /// Not synced: an older checkpoint only repeats work.
    pub fn store(self, location: &LogLocation) -> Result<(), StoreError> {
        let mut out = KvBatch::default();
        let numbers =
            [self.removed_end.max(self.clean_end), self.next_horizon_ms, self.active_start, self.active_since_ms];
        rows::put_cleaner(&mut out, location.plog.id(), numbers);
        rows::put_verified_clean_end(&mut out, location.plog.id(), self.clean_end);
        location.dir.rows()?.write(out, false)
    }
}

/// What replication allows and requires of the cleaner.
#[derive(Debug, Clone, Copy)]
pub struct CleaningBounds {
    pub high_watermark: i64,
    /// Tombstones and markers from this offset on stay, because another replica may still need them.
    pub expiry_offset: i64,
    /// `expiry_offset` will not advance, so the tombstones below it must not wait for that.
    pub is_expiry_final: bool,
    /// Another replica waits until this one has cleaned up to this offset, whatever the dirty ratio.
    pub awaited_clean_end: i64,
}

impl CleaningBounds {
    /// For a log that no other replica depends on.
    pub fn unreplicated(high_watermark: i64) -> CleaningBounds {
        CleaningBounds { high_watermark, expiry_offset: i64::MAX, is_expiry_final: false, awaited_clean_end: 0 }
    }
}

/// A pass that is due.
#[derive(Debug, Clone, Copy)]
pub struct CleaningPlan {
    /// The plan is void for any other.
    pub(super) log: LogVersion,
    pub(super) checkpoint: Checkpoint,
    /// Records from this offset on stay untouched.
    pub(super) until: i64,
    /// The last record that consumers can read. It always stays: clients expect the log to end with a record, because
    /// Kafka never cleans its active segment.
    pub(super) last_offset: i64,
    /// See [`CleaningBounds::expiry_offset`].
    pub expiry_offset: i64,
    /// Bytes that the pass cleans for the first time.
    pub dirty_bytes: u64,
    pub dirty_ratio: f64,
}

impl PartitionLog {
    /// `None` if the log is not compacted or not due. `max_segment_bytes` caps `segment.bytes`. Blocks on disk.
    pub fn plan_cleaning(
        &self,
        replication: CleaningBounds,
        max_segment_bytes: u64,
        now_ms: i64,
    ) -> Result<Option<CleaningPlan>, StoreError> {
        let log = self.version();
        let config = self.config();
        let location = self.location();
        let bounds = self.bounds();
        if !config.cleanup_policy.compact || bounds.bytes == 0 {
            return Ok(None);
        }
        let stored = Checkpoint::load(&location)?;
        let mut checkpoint = Checkpoint {
            clean_end: stored.clean_end.clamp(bounds.log_start, bounds.end),
            removed_end: stored.removed_end.clamp(bounds.log_start, bounds.end),
            active_start: stored.active_start.clamp(bounds.log_start, bounds.end),
            ..stored
        };
        let is_overdue = config.max_compaction_lag_ms < NEVER
            && now_ms.saturating_sub(self.oldest_timestamp(log, checkpoint.clean_end, now_ms)?)
                > config.max_compaction_lag_ms;

        if checkpoint.active_start < bounds.end {
            checkpoint.active_since_ms = checkpoint.active_since_ms.min(now_ms);
            let max_bytes = max_segment_bytes.min(config.segment_bytes.unsigned_abs().into());
            if now_ms - checkpoint.active_since_ms >= config.segment_ms.min(config.max_compaction_lag_ms)
                || self.bytes_between(checkpoint.active_start, bounds.end)? >= max_bytes
                || is_overdue
            {
                checkpoint.active_start = bounds.end;
                checkpoint.active_since_ms = NEVER;
            }
        }
        if checkpoint != stored {
            checkpoint.store(&location)?;
        }

        let CleaningBounds { high_watermark, expiry_offset, is_expiry_final, awaited_clean_end } = replication;
        let may_expire = expiry_offset >= checkpoint.clean_end
            || is_expiry_final && location.last_pass.lock().precedes(expiry_offset, checkpoint.next_horizon_ms);
        let has_expired_tombstones = checkpoint.next_horizon_ms <= now_ms && may_expire;
        let mut required_end = checkpoint.clean_end;
        if awaited_clean_end > required_end {
            // The other replica's offset may lie in a gap or inside a batch of this log.
            if let Some(last) = self.index(awaited_clean_end - 1, 1)?.pop() {
                required_end = last.last_offset + 1;
            }
        }
        let cleanable_end = checkpoint.active_start.max(required_end);
        if cleanable_end <= checkpoint.clean_end && !has_expired_tombstones {
            return Ok(None);
        }

        let replicated = high_watermark.min(bounds.durable_end);
        let Some(stable) = self.stable_end(log, checkpoint.clean_end, replicated)? else { return Ok(None) };
        let mut until = cleanable_end.min(stable);
        if config.min_compaction_lag_ms > 0 {
            let newest_ms = now_ms.saturating_sub(config.min_compaction_lag_ms);
            until = self.first_newer(checkpoint.clean_end..until, newest_ms, || {
                // Without append times, batches without timestamps count as old.
                let times = self.append_times(stable, now_ms)?;
                Ok(times.map_or(i64::MAX, |times| times.end_before(newest_ms)))
            })?;
        }
        let mut dirty_bytes = self.bytes_between(checkpoint.clean_end, until)?;
        let dirty_ratio = dirty_bytes as f64 / self.bytes_between(bounds.log_start, until)?.max(1) as f64;
        let is_dirty = dirty_bytes > 0 && (dirty_ratio >= config.min_cleanable_dirty_ratio || is_overdue);

        if !is_dirty {
            // Leave the rest of the dirty range alone: new horizons would cause the next pass.
            until = until.min(required_end);
            dirty_bytes = self.bytes_between(checkpoint.clean_end, until)?;
        }

        // After a restart the high watermark may still be below what was cleaned.
        let is_due = (dirty_bytes > 0 || has_expired_tombstones) && until >= checkpoint.clean_end;
        if !is_due {
            return Ok(None);
        }

        let last_offset = self.last_data_offset(stable)?;
        Ok(Some(CleaningPlan { log, checkpoint, until, last_offset, expiry_offset, dirty_bytes, dirty_ratio }))
    }

    /// The timestamp of the oldest batch from `from` on. A batch with no timestamp, or with one in the future, ages
    /// from the first call that sees it. Each call reads only the index of the new batches.
    fn oldest_timestamp(&self, version: LogVersion, from: i64, now_ms: i64) -> Result<i64, StoreError> {
        let location = self.location();
        let mut stored = location.dirty_scan.lock();
        stored.take_if(|scan| scan.version != version || scan.from != from);
        let scan = stored.get_or_insert_with(|| Box::new(DirtyScan { version, from, end: from, oldest_ms: NEVER }));

        let end = location.plog.bounds().end;
        while scan.end < end {
            let batches = location.plog.index(scan.end, CHUNK)?;
            for batch in batches.iter().filter(|batch| batch.size as usize > HEADER_LEN) {
                let written_ms = if batch.max_timestamp < 0 { now_ms } else { batch.max_timestamp.min(now_ms) };
                scan.oldest_ms = scan.oldest_ms.min(written_ms);
            }
            scan.end = batches.last().map_or(end, |last| last.last_offset + 1);
        }
        Ok(scan.oldest_ms)
    }

    /// The offset below `until` that only transaction markers and aborted records follow.
    fn last_data_offset(&self, until: i64) -> Result<i64, StoreError> {
        let log_start = self.log_start();
        let mut end = until;
        while end > log_start {
            let from = log_start.max(end - CHUNK as i64);
            let aborted = Aborted::new(self.aborted_txns(from, end).unwrap_or_default());

            for meta in self.index(from, CHUNK)?.iter().rev().filter(|meta| meta.last_offset < end) {
                let spec = ReadSpec { from: meta.last_offset, until, max_bytes: 1, at_least_one: true, copy: false };
                let chunk = self.location().plog.read(spec)?;
                let Some(batch) = chunk.batches.first().and_then(|bytes| BatchView::new(bytes)) else { continue };
                if batch.count() > 0 && !batch.is_control() && !aborted.contains(batch) {
                    return Ok(meta.last_offset);
                }
            }
            end = from;
        }
        Ok(until - 1)
    }

    /// The offset below which each key occurs once; 0 if the log was never cleaned. Blocks on disk.
    pub fn clean_end(&self) -> Result<i64, StoreError> {
        Ok(Checkpoint::load(&self.location())?.clean_end)
    }

    /// The offset below which a cleaner may have removed records. Blocks on disk.
    pub fn removed_end(&self) -> Result<i64, StoreError> {
        Ok(Checkpoint::load(&self.location())?.removed_end)
    }

    /// Whether a tombstone or marker has passed `delete.retention.ms`. Blocks on disk.
    pub fn has_expired_horizon(&self, now_ms: i64) -> Result<bool, StoreError> {
        Ok(Checkpoint::load(&self.location())?.next_horizon_ms <= now_ms)
    }

    /// The start of the first batch in the range with a record after `newest_ms`, or else the range's end. A batch
    /// without timestamps is newer unless it lies below `old_end`.
    fn first_newer(
        &self,
        Range { start: from, end: until }: Range<i64>,
        newest_ms: i64,
        old_end: impl Fn() -> Result<i64, StoreError>,
    ) -> Result<i64, StoreError> {
        let mut at = from;
        let mut known_old_end = None;
        while at < until {
            let batches = self.index(at, CHUNK)?;
            if known_old_end.is_none() && batches.iter().any(|batch| batch.max_timestamp < 0) {
                known_old_end = Some(old_end()?);
            }

            if let Some(newer) = batches.iter().find(|batch| is_newer(batch, newest_ms, known_old_end)) {
                return Ok(newer.base_offset.max(from).min(until));
            }
            at = batches.last().map_or(until, |batch| batch.last_offset + 1);
        }

        Ok(until)
    }
}

fn is_newer(batch: &BatchMeta, newest_ms: i64, old_end: Option<i64>) -> bool {
    match batch.max_timestamp {
        ..0 => old_end.is_some_and(|end| batch.last_offset >= end),
        timestamp => timestamp > newest_ms,
    }
}
