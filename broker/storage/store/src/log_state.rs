//! The in-memory state of one log: its bounds, and the tail of batches that are not in RocksDB yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::api::{Batch, Bounds, Observer, PlogId, ReadChunk, RetentionClass};
use crate::batch_rules::ReadBudget;
use crate::options::DEFAULT_DELETE_DELAY;
use crate::rows::{Head, UNCOUNTED};

const UNKNOWN_DISTANCE: u32 = u32::MAX;
/// A search of the tail first tries this many batches at its end.
const RECENT_BATCHES: usize = 8;

/// A log, open or not. An idle one takes less than 200 bytes, because a directory has thousands.
pub(crate) struct Log {
    pub id: PlogId,
    class: AtomicU8,
    copy: AtomicBool,
    delete_delay_ms: AtomicU32,
    pub state: Mutex<LogState>,
}

pub(crate) struct Entry {
    /// Increases with every append and is never reused, so that a journal segment can refer to its last entry.
    pub seq: u64,
    /// See [`crate::api::Plog::set_copy`].
    pub copied: bool,
    pub batch: Batch,
}

/// A truncation that is not durable yet, so a crash may undo it.
#[derive(Clone, Copy)]
pub(crate) struct Truncation {
    /// The log end after the truncation.
    pub end: i64,
    /// RocksDB still has the batches below this offset.
    pub stored: i64,
}

#[derive(Default)]
pub(crate) struct LogState {
    pub log_start: i64,
    /// The log start offset that is durable in the journal. The rows in RocksDB follow this one; otherwise a crash
    /// could lose batches that the journal says the log still has.
    pub durable_start: i64,
    pub end: i64,
    pub durable_end: i64,
    /// The distance from the high watermark to `end`, or [`UNKNOWN_DISTANCE`]. An offset would enlarge every log.
    uncommitted: u32,
    /// Offsets below are in RocksDB; at or above, in the tail.
    pub stored_end: i64,
    /// Bytes in RocksDB that are at or after `counted_from`, which follows the log start.
    pub stored_bytes: u64,
    pub counted_from: i64,
    /// The rows of extents that end below this offset are deleted.
    pub trimmed_to: i64,
    /// The end as of the checkpoint.
    pub head_end: i64,
    pub tail: VecDeque<Entry>,
    /// Bytes in the tail that are at or after the log start.
    pub tail_bytes: u64,
    pub next_seq: u64,
    pub observer: Option<Arc<dyn Observer>>,
    /// A durable truncation that is not applied to the rows in RocksDB yet. Boxed, because it is rare.
    pub pending_truncation: Option<Box<i64>>,
    /// Queued for [`crate::maintenance::pending`].
    pub dirty: bool,
    /// The log rejects further calls.
    pub deleted: bool,
    /// The deletion is durable in the journal. Until then a crash may undo it, so ingestion must continue and the rows
    /// must stay.
    pub durably_deleted: bool,
}

impl Log {
    pub(crate) fn new(id: PlogId, class: RetentionClass) -> Self {
        Log {
            id,
            class: AtomicU8::new(class as u8),
            copy: AtomicBool::new(false),
            delete_delay_ms: AtomicU32::new(DEFAULT_DELETE_DELAY.as_millis() as u32),
            state: Mutex::new(LogState::default()),
        }
    }

    /// A log found at startup. Its delete delay is not stored and may have passed, so it has none until one is set.
    pub(crate) fn recovered(id: PlogId, class: RetentionClass) -> Self {
        Log { delete_delay_ms: AtomicU32::new(0), ..Log::new(id, class) }
    }

    pub(crate) fn class(&self) -> RetentionClass {
        RetentionClass::from_number(self.class.load(Ordering::Relaxed)).unwrap_or(RetentionClass::Forever)
    }

    pub(crate) fn set_class(&self, class: RetentionClass) {
        self.class.store(class as u8, Ordering::Relaxed);
    }

    /// See [`crate::api::Plog::set_delete_delay`]. At most 49 days.
    pub(crate) fn delete_delay(&self) -> Duration {
        Duration::from_millis(self.delete_delay_ms.load(Ordering::Relaxed).into())
    }

    pub(crate) fn set_delete_delay(&self, delay: Duration) {
        self.delete_delay_ms.store(u32::try_from(delay.as_millis()).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    pub(crate) fn is_copy(&self) -> bool {
        self.copy.load(Ordering::Relaxed)
    }

    pub(crate) fn set_copy(&self, copy: bool) {
        self.copy.store(copy, Ordering::Relaxed);
    }
}

impl LogState {
    /// See [`crate::api::Plog::high_watermark`].
    pub(crate) fn high_watermark(&self) -> i64 {
        if self.uncommitted == UNKNOWN_DISTANCE { 0 } else { self.end - i64::from(self.uncommitted) }
    }

    pub(crate) fn set_high_watermark(&mut self, offset: i64) {
        self.uncommitted = u32::try_from(self.end - offset.min(self.end)).unwrap_or(UNKNOWN_DISTANCE);
    }

    fn set_end(&mut self, end: i64) {
        let high_watermark = self.high_watermark();
        self.end = end;
        self.set_high_watermark(high_watermark);
    }

    pub(crate) fn push(&mut self, batch: Batch, copied: bool) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        self.set_end(batch.last_offset + 1);
        self.tail_bytes += self.live_size(&batch);
        self.tail.push_back(Entry { seq, copied, batch });
        seq
    }

    fn live_size(&self, batch: &Batch) -> u64 {
        if batch.last_offset >= self.log_start { batch.bytes.len() as u64 } else { 0 }
    }

    /// Index in the tail of the first batch whose last offset is at or after `offset`.
    pub(crate) fn position(&self, offset: i64) -> usize {
        let is_before = |entry: &Entry| entry.batch.last_offset < offset;

        // Followers and most consumers read the last few batches. A binary search would miss the CPU cache at each step.
        match self.tail.iter().rev().take(RECENT_BATCHES).position(is_before) {
            Some(later) => self.tail.len() - later,
            None => self.tail.partition_point(is_before),
        }
    }

    /// Applies a truncation in memory.
    pub(crate) fn truncate(&mut self, to: i64, end: i64) {
        let kept = self.position(to);
        self.tail.truncate(kept);
        self.count_tail();
        self.set_end(end);
        self.durable_end = self.durable_end.min(end);
        if to < self.stored_end {
            self.stored_end = end;
        }
    }

    /// Records that the truncation is durable in the journal, so the rows in RocksDB may follow.
    pub(crate) fn commit_truncation(&mut self, to: i64) {
        let lowest = self.pending_truncation.as_deref().map_or(to, |pending| to.min(*pending));
        self.pending_truncation = Some(Box::new(lowest));
    }

    /// Records that the deletion is durable in the journal, so the rows in RocksDB may follow. Drops the tail and
    /// returns its size in bytes.
    pub(crate) fn commit_deletion(&mut self) -> u64 {
        self.deleted = true;
        self.durably_deleted = true;
        std::mem::take(&mut self.tail).iter().map(|e| e.batch.bytes.len() as u64).sum()
    }

    /// Advances the log start offset in memory. The caller must subtract the stored bytes below it.
    pub(crate) fn advance_start(&mut self, offset: i64) {
        self.log_start = self.log_start.max(offset);
        if self.log_start > self.end {
            self.set_end(self.log_start);
            self.durable_end = self.durable_end.max(self.end);
        }
        self.count_tail();
    }

    fn count_tail(&mut self) {
        let live = self.tail.range(self.position(self.log_start)..);
        self.tail_bytes = live.map(|e| e.batch.bytes.len() as u64).sum();
    }

    /// Drops the entries up to `last_seq`, which are in RocksDB now.
    pub(crate) fn pop_stored(&mut self, last_seq: u64) {
        while let Some(entry) = self.tail.pop_front_if(|e| e.seq <= last_seq) {
            self.tail_bytes -= self.live_size(&entry.batch);
        }
        if self.tail.is_empty() {
            self.tail = VecDeque::new();
        }
    }

    /// The log's head row, given a truncation that is not durable yet.
    pub(crate) fn head(&self, class: RetentionClass, truncation: Option<Truncation>) -> Head {
        debug_assert!(self.durable_start <= self.log_start, "the rows never start after the log");
        Head {
            class,
            log_start: self.durable_start,
            end: self.head_end,
            // The rows of the truncated batches still exist.
            stored_end: truncation.map_or(self.stored_end, |truncation| self.stored_end.max(truncation.stored)),
            stored_bytes: self.stored_bytes,
            // While bytes are being counted for a new start offset, the sum matches neither that offset nor the old
            // one, which a crash may restore.
            counted_from: if self.counted_from == self.log_start { self.counted_from } else { UNCOUNTED },
            trimmed_to: self.trimmed_to,
            high_watermark: self.high_watermark().min(self.durable_end),
        }
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds {
            log_start: self.log_start,
            end: self.end,
            durable_end: self.durable_end,
            bytes: self.stored_bytes + self.tail_bytes,
        }
    }

    /// Adds batches from the tail to `chunk`.
    pub(crate) fn read(&self, from: i64, budget: &mut ReadBudget, chunk: &mut ReadChunk) {
        for entry in self.tail.range(self.position(from)..) {
            let batch = &entry.batch;
            if !budget.take(batch.last_offset, batch.bytes.len()) {
                return;
            }
            chunk.bytes += batch.bytes.len();
            chunk.batches.push(batch.bytes.clone());
        }
    }

    pub(crate) fn tail_batches(&self) -> Vec<Bytes> {
        self.tail.iter().map(|e| e.batch.bytes.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_during_a_byte_count_forces_a_recount() {
        let mut state = LogState { end: 9, stored_end: 9, stored_bytes: 900, ..LogState::default() };
        let head = |state: &LogState| state.head(RetentionClass::Day, None);
        assert_eq!((head(&state).log_start, head(&state).counted_from), (0, 0));
        state.advance_start(5);
        assert_eq!((head(&state).log_start, head(&state).counted_from), (0, UNCOUNTED));
        state.counted_from = 5;
        assert_eq!((head(&state).log_start, head(&state).counted_from), (0, 5));
    }

    #[test]
    fn an_idle_log_is_small() {
        // With the two counters of its `Arc`, it fits the allocator's 192-byte size class.
        assert!(size_of::<Log>() + 2 * size_of::<usize>() <= 192, "{}", size_of::<Log>());
    }
}
