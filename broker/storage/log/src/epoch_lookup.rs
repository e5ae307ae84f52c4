//! Looks up the leader epochs of a log. Unless a method says otherwise, it may block on disk to load the state.

use millrace_records::batch::NO_LEADER_EPOCH;
use millrace_store::StoreError;

use crate::epochs::{EpochEnd, EpochStart};
use crate::partition_log::PartitionLog;

impl PartitionLog {
    /// The end offset of `epoch` in this log.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Result<EpochEnd, StoreError> {
        self.read_epochs(|epochs, end| epochs.end_offset_for(epoch, end))
    }

    /// The ends of the last `limit` epochs below `before`, ascending.
    pub fn epoch_ends(&self, before: i32, limit: usize) -> Result<Vec<EpochEnd>, StoreError> {
        self.with_epochs(|epochs, end| {
            let count = epochs.entries().partition_point(|entry| entry.epoch < before);
            let entries = &epochs.entries()[count.saturating_sub(limit)..count];
            entries.iter().map(|entry| epochs.end_offset_for(entry.epoch, end)).collect()
        })
    }

    /// All epochs, ascending.
    pub fn epoch_starts(&self) -> Result<Vec<EpochStart>, StoreError> {
        self.read_epochs(|epochs, _| epochs.entries().to_vec())
    }

    /// The epoch that wrote `offset`; −1 if unknown.
    pub fn epoch_of(&self, offset: i64) -> Result<i32, StoreError> {
        self.read_epochs(|epochs, _| epochs.epoch_of(offset).unwrap_or(NO_LEADER_EPOCH))
    }

    /// As [`PartitionLog::epoch_of`], for a leader at epoch `current`; `None` if the state is not loaded.
    pub fn try_epoch_of(&self, current: i32, offset: i64) -> Option<i32> {
        self.try_state(|state, end| {
            // An empty log starts in the epoch of its leader.
            state.epochs.begin(current, end);
            // A deletion may just have moved the first epoch's start.
            let offset = offset.max(self.logical_start());
            state.epochs.epoch_of(offset).unwrap_or(NO_LEADER_EPOCH)
        })
    }

    /// Starts a new leader epoch at the log end offset. Not persisted: an epoch without batches starts at the log end
    /// offset again after a restart. Ignores an epoch that is not newer than the log's, because the caller is then
    /// stale.
    pub fn assign_epoch(&self, epoch: i32) -> Result<(), StoreError> {
        self.with_epochs(|epochs, end| epochs.begin(epoch, end)).map(drop)
    }
}
