//! Moving a partition's log to another directory while it is in use (AlterReplicaLogDirs, KIP-113): the batches are
//! copied in the background, then writers are held for a moment while the rest is copied and the place is switched.
//!
//! Until the new place is written down as the current one, the old one is what a restart finds, and nothing is
//! acknowledged that the old one does not hold durably; from then on it is the other way round.

use std::sync::Arc;

use millrace_records::batch::BatchView;
use millrace_store::{Batch, KvBatch, Observer, Plog, ReadSpec, StoreError};

use crate::dir::LogDir;
use crate::manager::{LogManager, PartitionKey, Slot};
use crate::partition_log::{PartitionLog, Place};
use crate::rows::{self, Assignment, Role};

/// Bytes that are copied in one step.
const STEP: usize = 1 << 20;
/// Bytes that may be queued before the copy waits until they are durable.
const MAX_UNSYNCED: usize = 16 << 20;

/// A copy on its way.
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
    /// Makes an empty log in `dir` to copy `source` into. `observer` is told of the copy's progress.
    pub fn begin_copy(
        &self,
        key: PartitionKey,
        source: &Arc<PartitionLog>,
        dir: &Arc<LogDir>,
        observer: Arc<dyn Observer>,
    ) -> Result<LogCopy, StoreError> {
        // The partition may have gone and come back with another log.
        let place = source.settled_place();
        let from = self.slot(key).filter(|slot| slot.is(&place)).ok_or(StoreError::Closed)?;
        let generation = from.generation() + 1;
        let ids = self.allocate(dir, std::iter::once(key), Role::Future, generation)?;
        let id = *ids.first().ok_or(StoreError::Closed)?;
        let plog = dir.store()?.open(id, crate::config::retention_class(&source.config()), observer)?;
        plog.set_copy(true);
        dir.count(1);
        source.take_cut();
        Ok(LogCopy { key, source: source.clone(), from, dir: dir.clone(), plog, generation, unsynced: 0, copied: 0 })
    }
}

impl LogCopy {
    /// One past the last offset that was copied.
    pub fn end(&self) -> i64 {
        self.plog.bounds().end
    }

    /// Bytes that were copied since this was last asked.
    pub fn take_copied(&mut self) -> u64 {
        std::mem::take(&mut self.copied)
    }

    /// Copies some more; true when the copy has caught up. Waits for the disk.
    pub fn step(&mut self) -> Result<bool, StoreError> {
        self.cut(self.source.take_cut())?;
        let end = self.source.end();
        let place = self.source.place();
        let done = self.copy_some(&*place.plog, end)?;
        if self.unsynced >= MAX_UNSYNCED {
            self.dir.store()?.sync()?;
            self.unsynced = 0;
        }
        Ok(done)
    }

    /// Follows a source that was cut to `to`.
    fn cut(&self, to: i64) -> Result<(), StoreError> {
        if to < self.plog.bounds().end { self.plog.truncate(to) } else { Ok(()) }
    }

    /// Copies one step of what lies below `end`; true when nothing is missing.
    fn copy_some(&mut self, source: &dyn Plog, end: i64) -> Result<bool, StoreError> {
        let log_start = source.bounds().log_start;
        let mut at = self.plog.bounds().end;
        if at < end {
            let spec =
                ReadSpec { from: at.max(log_start), until: end, max_bytes: STEP, at_least_one: true, copy: true };
            for bytes in source.read(spec)?.batches {
                let Some(view) = BatchView::new(&bytes) else {
                    continue;
                };
                at = view.last_offset() + 1;
                self.unsynced += bytes.len();
                self.copied += bytes.len() as u64;
                self.plog.append(Batch {
                    base_offset: view.base_offset(),
                    last_offset: view.last_offset(),
                    leader_epoch: view.leader_epoch(),
                    max_timestamp: view.max_timestamp(),
                    bytes: bytes.clone(),
                })?;
            }
        }
        // After the batch that contains the log start, which may begin before it.
        if self.plog.bounds().log_start < log_start {
            self.plog.set_log_start(log_start)?;
            at = at.max(log_start);
        }
        Ok(at >= end)
    }

    /// Puts the copy in the place of the original, which is deleted. `activate` is called when writes to the copy may
    /// be acknowledged. Waits for the disk. On an error the original stays.
    pub fn finish(mut self, manager: &LogManager, activate: impl FnOnce()) -> Result<(), StoreError> {
        // Most of it while writers go on.
        let switched = self.dir.store().and_then(|store| store.sync()).and_then(|()| self.switch(manager));
        if let Err(error) = switched {
            if let StoreError::Poisoned { .. } = error
                && let Err(failure) = manager.keep(self.key, &self.from, self.generation)
            {
                // The copy may be written down as the current log, and the next start would take it for that: the original's
                // directory goes offline, so that another replica leads.
                self.from.dir.fail(&failure);
            }
            self.abandon(manager);
            return Err(error);
        }
        activate();
        self.from.dir.uncount();
        manager.discard(&self.from);
        Ok(())
    }

    /// Copies the rest and changes the place, while no writer gets in between.
    fn switch(&mut self, manager: &LogManager) -> Result<(), StoreError> {
        let source = self.source.clone();
        source.relocate(|place, state, (end, cut_to)| {
            // What has failed there must not look healthy elsewhere.
            place.dir.store()?;
            self.cut(cut_to)?;
            while !self.copy_some(&*place.plog, end)? {}
            self.dir.store()?.sync()?;
            let (topic, partition) = self.key;
            let current = Assignment { topic, partition, role: Role::Current, generation: self.generation };
            let mut batch = KvBatch::default();
            state.put(self.plog.id(), end, &mut batch);
            rows::put_assignment(&mut batch, self.plog.id(), &current);
            let to = self.slot();
            match manager.replace_slot(self.key, &self.from, to, || self.dir.rows()?.write(batch, true))? {
                true => Ok(Place { dir: self.dir.clone(), plog: self.plog.clone() }),
                // Removed, begun anew, or moved by somebody else.
                false => Err(StoreError::Closed),
            }
        })
    }

    fn slot(&self) -> Slot {
        Slot::new(self.dir.clone(), self.plog.id(), self.generation)
    }

    /// Deletes the copy.
    pub fn abandon(self, manager: &LogManager) {
        self.dir.uncount();
        manager.discard(&self.slot());
    }
}
