//! Moves a live log to another directory (AlterReplicaLogDirs, KIP-113). Batches are copied in the background; appends
//! then block briefly while the rest is copied and the location is switched.
//!
//! Until the copy is durably marked as current, a restart uses the source, and only what the source holds durably is
//! acknowledged. From then on the same holds for the copy.

use std::sync::Arc;

use millrace_records::batch::BatchView;
use millrace_store::{KvBatch, Observer, Plog, ReadSpec, StoreError};

use crate::dir::LogDir;
use crate::manager::{LogManager, PartitionKey, Slot, fail_if_poisoned};
use crate::partition_log::{LogLocation, PartitionLog, stored_batch};
use crate::producer_cache::for_each_cold;
use crate::rows::{self, Assignment, Role};

/// Bytes that are copied in one step.
pub const MOVE_STEP_BYTES: usize = 1 << 20;
/// Unsynced bytes after which the copy waits for a sync.
const MAX_UNSYNCED_BYTES: usize = 16 << 20;

/// A copy in progress (Kafka: a future log).
pub struct LogCopy {
    key: PartitionKey,
    source: Arc<PartitionLog>,
    from: Slot,
    dir: Arc<LogDir>,
    plog: Arc<dyn Plog>,
    generation: u64,
    unsynced: usize,
    copied: u64,
}

impl LogManager {
    /// Creates an empty log in `dir` to copy `source` into, and reports its progress to `observer`.
    pub fn begin_copy(
        &self,
        key: PartitionKey,
        source: &Arc<PartitionLog>,
        dir: &Arc<LogDir>,
        observer: Arc<dyn Observer>,
    ) -> Result<LogCopy, StoreError> {
        // The partition may have been removed and recreated with another log.
        let location = source.stable_location();
        let from = self.slot(key).filter(|slot| slot.is(&location)).ok_or(StoreError::Closed)?;
        let generation = from.generation() + 1;
        let ids = self.allocate(dir, std::iter::once(key), Role::Future, generation)?;
        let id = *ids.first().ok_or(StoreError::Closed)?;
        let plog = crate::config::open_plog(&**dir.store()?, id, &source.config(), observer)?;
        plog.set_copy(true);
        dir.add_logs(1);
        source.take_truncation();
        Ok(LogCopy { key, source: source.clone(), from, dir: dir.clone(), plog, generation, unsynced: 0, copied: 0 })
    }
}

impl LogCopy {
    /// One past the last offset that was copied.
    pub fn end(&self) -> i64 {
        self.plog.bounds().end
    }

    /// Bytes copied since the last call.
    pub fn take_copied(&mut self) -> u64 {
        std::mem::take(&mut self.copied)
    }

    /// Copies one step; true once the copy has caught up. Blocks on disk.
    pub fn step(&mut self) -> Result<bool, StoreError> {
        self.step_by(MOVE_STEP_BYTES)
    }

    /// As [`LogCopy::step`], for about `max_bytes`.
    pub fn step_by(&mut self, max_bytes: usize) -> Result<bool, StoreError> {
        self.truncate(self.source.take_truncation())?;
        let end = self.source.end();
        let location = self.source.location();
        let done = self.copy_step(&*location.plog, end, max_bytes)?;
        if self.unsynced >= MAX_UNSYNCED_BYTES {
            self.dir.store()?.sync()?;
            self.unsynced = 0;
        }
        Ok(done)
    }

    /// Repeats a truncation of the source.
    fn truncate(&self, to: i64) -> Result<(), StoreError> {
        if to < self.plog.bounds().end { self.plog.truncate(to) } else { Ok(()) }
    }

    /// Copies up to `max_bytes` below offset `end`; true if the copy has reached `end`.
    fn copy_step(&mut self, source: &dyn Plog, end: i64, max_bytes: usize) -> Result<bool, StoreError> {
        let log_start = source.bounds().log_start;
        let mut at = self.plog.bounds().end;
        if at < end {
            let spec = ReadSpec { from: at.max(log_start), until: end, max_bytes, at_least_one: true, copy: true };
            for bytes in source.read(spec)?.batches {
                let Some(view) = BatchView::new(&bytes) else {
                    continue;
                };
                at = view.last_offset() + 1;
                self.unsynced += bytes.len();
                self.copied += bytes.len() as u64;
                self.plog.append(stored_batch(view, bytes.clone()))?;
            }
        }

        // Only now, because the batch that contains the log start offset may begin before it.
        if self.plog.bounds().log_start < log_start {
            self.plog.set_log_start(log_start)?;
            at = at.max(log_start);
        }
        Ok(at >= end)
    }

    /// Replaces the source with the copy and deletes the source. Calls `activate` once writes to the copy may be
    /// acknowledged. Blocks on disk. On error the source stays current.
    pub fn finish(mut self, manager: &LogManager, activate: impl FnOnce()) -> Result<(), StoreError> {
        // A source that is too full to delete a row would keep claiming the log.
        if let Err(error) = self.from.dir.rows().and_then(|rows| rows.write(KvBatch::default(), false)) {
            self.abort(manager);
            return Err(error);
        }

        // Sync most of the data before blocking appends.
        let switched = self.dir.store().and_then(|store| store.sync()).and_then(|()| self.switch(manager));
        if let Err(error) = switched {
            if let StoreError::Poisoned { .. } = error
                && let Err(failure) = manager.restore_slot(self.key, &self.from, self.generation)
            {
                // The copy may be marked as current on disk, so the next start would use it. Take the source's
                // directory offline, so that another replica becomes leader.
                self.from.dir.fail(&failure);
            }
            self.abort(manager);
            return Err(error);
        }

        // If the target is lost, the source must not pass for the current log.
        let mut batch = KvBatch::default();
        rows::delete_assignment(&mut batch, self.from.plog);
        if let Err(error) = self.from.dir.rows().and_then(|rows| rows.write(batch, true)) {
            fail_if_poisoned(&self.from.dir, &error);
        }

        activate();
        self.from.dir.remove_log();
        manager.discard(&self.from);
        Ok(())
    }

    /// Blocks appends, copies the rest and switches the location.
    fn switch(&mut self, manager: &LogManager) -> Result<(), StoreError> {
        let source = self.source.clone();
        source.relocate(|location, state, (end, truncated_to)| {
            // A log from a failed directory must not appear healthy in another one.
            location.dir.store()?;
            self.truncate(truncated_to)?;
            while !self.copy_step(&*location.plog, end, MOVE_STEP_BYTES)? {}
            self.plog.raise_high_watermark(location.plog.high_watermark());
            self.dir.store()?.sync()?;
            if state.producers.has_cold() {
                // A concurrent ingestion could otherwise replace a cold producer's row with an older one.
                self.plog.flush(end)?;
            }

            let (topic, partition) = self.key;
            let current = Assignment { topic, partition, role: Role::Current, generation: self.generation };
            let mut batch = KvBatch::default();
            state.put(self.plog.id(), end, &mut batch);
            for_each_cold(&state.producers, location, &mut |id, row| {
                rows::put_producer(&mut batch, self.plog.id(), id, row)
            })?;
            rows::put_assignment(&mut batch, self.plog.id(), &current);
            let evicted_time = rows::get_evicted_time(&*location.dir.rows()?, location.plog.id())?;
            rows::set_evicted_time(&mut batch, self.plog.id(), evicted_time);
            if let Some(gap) = rows::get_first_gap(&*location.dir.rows()?, location.plog.id())? {
                rows::put_first_gap(&mut batch, self.plog.id(), gap);
            }

            let to = self.slot();
            if manager.replace_slot(self.key, &self.from, to, || self.dir.rows()?.write(batch, true))? {
                Ok(LogLocation::new(self.dir.clone(), self.plog.clone()))
            } else {
                // The log was concurrently removed, recreated or moved.
                Err(StoreError::Closed)
            }
        })
    }

    fn slot(&self) -> Slot {
        Slot::new(self.dir.clone(), self.plog.id(), self.generation)
    }

    /// Deletes the copy.
    pub fn abort(self, manager: &LogManager) {
        self.dir.remove_log();
        manager.discard(&self.slot());
    }
}
