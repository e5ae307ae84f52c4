//! Builds a new log beside a partition's current one, and replaces that one atomically. A restart before the switch
//! keeps the current log and deletes the new one.

use std::sync::Arc;

use millrace_store::{KvBatch, Observer, StoreError};

use crate::manager::{LogManager, PartitionKey, Slot, fail_if_poisoned};
use crate::partition_log::PartitionLog;
use crate::remote_state::RemoteState;
use crate::rows::{self, Assignment, Role};

/// A log that is not current yet. Pass it to [`Replacement::release`] when it is no longer needed.
pub struct Replacement {
    key: PartitionKey,
    from: Slot,
    to: Slot,
    log: PartitionLog,
}

impl LogManager {
    /// Creates an empty log in the directory of `current`, and reports its progress to `observer`. Blocks on disk.
    pub fn begin_replacement(
        &self,
        key: PartitionKey,
        current: &PartitionLog,
        observer: Arc<dyn Observer>,
    ) -> Result<Replacement, StoreError> {
        self.begin_replacement_of(key, current, current.bounds().bytes, observer)
    }

    /// As [`LogManager::begin_replacement`], for a log that will have about `needed` bytes.
    pub fn begin_replacement_of(
        &self,
        key: PartitionKey,
        current: &PartitionLog,
        needed: u64,
        observer: Arc<dyn Observer>,
    ) -> Result<Replacement, StoreError> {
        let location = current.stable_location();
        let from = self.slot(key).filter(|slot| slot.is(&location)).ok_or(StoreError::Closed)?;

        // A copy that cannot fit would fill the disk again with each attempt.
        let free = from.dir.usage()?.free;
        if free < needed {
            return Err(StoreError::Full { path: from.dir.path().display().to_string(), free, needed });
        }

        let generation = from.generation() + 1;
        let ids = self.allocate(&from.dir, std::iter::once(key), Role::Future, generation)?;
        let to = Slot::new(from.dir.clone(), *ids.first().ok_or(StoreError::Closed)?, generation);

        let log = self.open_log(&to, current.config(), observer).inspect_err(|_| self.discard(&to))?;
        log.set_out_of_sync(true);
        log.set_remote_head(current.remote_head());
        Ok(Replacement { key, from, to, log })
    }
}

impl Replacement {
    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    /// Lets the new log, which must be empty, continue the uploaded batches that end at `offset`. Blocks on disk.
    pub fn start_at(&self, offset: i64, state: RemoteState) -> Result<(), StoreError> {
        self.log.restart_at(offset, state.into_log_state())
    }

    /// Blocks until the new log is durable.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.to.dir.store()?.sync()
    }

    /// Switches `current` to the new log and deletes the old one. Fails with `Closed` if `current` was moved or
    /// removed meanwhile. Blocks on disk.
    pub fn install(&self, manager: &LogManager, current: &PartitionLog) -> Result<(), StoreError> {
        self.sync()?;

        let (topic, partition) = self.key;
        let assignment = Assignment { topic, partition, role: Role::Current, generation: self.to.generation() };
        let mut batch = KvBatch::default();
        rows::put_assignment(&mut batch, self.to.plog, &assignment);
        let dir = &self.to.dir;

        current.replace(self.log.with_state(|state| state.clone())?, |_| {
            let is_replaced = manager.replace_slot(self.key, &self.from, self.to.clone(), || {
                dir.rows()?.write(batch, true).inspect_err(|error| fail_if_poisoned(dir, error))
            })?;
            if is_replaced { Ok(self.log.location().plog.clone()) } else { Err(StoreError::Closed) }
        })?;
        manager.discard(&self.from);
        Ok(())
    }

    /// Deletes the new log unless it is installed.
    pub fn release(&self, manager: &LogManager) {
        if !manager.slot(self.key).is_some_and(|slot| slot.is(&self.log.location())) {
            manager.discard(&self.to);
        }
    }
}
