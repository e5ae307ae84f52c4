//! Partitions whose leader lacks committed records although no election was unclean, because its data was replaced by
//! an older copy. The follower keeps its records and notifies the leader, which resigns.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_log::PartitionKey;
use parking_lot::Mutex;

/// This broker's role in a conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// It led without the records.
    Leader,
    /// It has the records.
    Follower,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    pub partition: PartitionKey,
    pub leader_epoch: i32,
    pub side: Side,
    /// The committed offsets that the leader lacks.
    pub offsets: Range<i64>,
}

#[derive(Default)]
pub(crate) struct Conflicts(Mutex<BTreeMap<PartitionKey, Conflict>>);

impl Conflicts {
    pub(crate) fn record(&self, partition: PartitionKey, leader_epoch: i32, side: Side, offsets: Range<i64>) {
        self.0.lock().insert(partition, Conflict { partition, leader_epoch, side, offsets });
    }

    pub(crate) fn list(&self) -> Vec<Conflict> {
        self.0.lock().values().cloned().collect()
    }

    /// Clears the conflict when the leader changes or the replica closes.
    pub(crate) fn resolve(&self, partition: &PartitionKey) {
        self.0.lock().remove(partition);
    }
}
