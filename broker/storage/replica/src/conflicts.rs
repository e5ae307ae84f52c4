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
    /// The offsets that the leader lacks. A follower includes those above its high watermark, which may be committed too.
    pub offsets: Range<i64>,
}

#[derive(Default)]
pub(crate) struct Conflicts {
    current: Mutex<BTreeMap<PartitionKey, Conflict>>,
    /// Recorded since the last [`Conflicts::take_new`], including those that a leader change has cleared.
    new: Mutex<BTreeMap<PartitionKey, Side>>,
}

impl Conflicts {
    pub(crate) fn record(&self, partition: PartitionKey, leader_epoch: i32, side: Side, offsets: Range<i64>) {
        self.current.lock().insert(partition, Conflict { partition, leader_epoch, side, offsets });
        self.new.lock().insert(partition, side);
    }

    pub(crate) fn list(&self) -> Vec<Conflict> {
        self.current.lock().values().cloned().collect()
    }

    pub(crate) fn take_new(&self) -> BTreeMap<PartitionKey, Side> {
        std::mem::take(&mut self.new.lock())
    }

    /// Clears the conflict when the leader changes or the replica closes.
    pub(crate) fn resolve(&self, partition: &PartitionKey) {
        self.current.lock().remove(partition);
    }
}
