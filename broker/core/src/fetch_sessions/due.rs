//! The partitions that the next fetch of a consumer's session must read.
//!
//! Each partition is either due or watched. It stays due until a response has shown that the consumer is at its end, so a
//! fetch that is abandoned loses nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashMap;
use millrace_replica::{DelayedFetch, IdlePartitions, IdleWatch, Partition};

use super::partitions::{PartitionMap, Targets};

/// What decides a partition's error, besides its replica. After a change, a fetch reads all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub metadata_index: u64,
    pub acl_version: u64,
}

/// A partition with nothing to read, and the offsets that the consumer is told.
#[derive(Debug, Clone, Copy)]
pub struct IdlePartition<'a> {
    pub slot: u32,
    pub partition: &'a Partition,
    pub high_watermark: i64,
    pub log_start: i64,
}

#[derive(Debug, Default)]
pub(super) struct DuePartitions {
    due: BTreeSet<u32>,
    watches: HashMap<u32, Arc<IdleWatch>>,
    idle: Arc<IdlePartitions>,
    /// As of the last fetch that read all partitions. `None` makes the next one do so.
    versions: Option<Versions>,
}

impl DuePartitions {
    pub(super) fn insert(&mut self, slot: u32) {
        self.watches.remove(&slot);
        self.due.insert(slot);
    }

    pub(super) fn insert_all(&mut self) {
        self.versions = None;
    }

    pub(super) fn forget(&mut self, slot: u32) {
        self.watches.remove(&slot);
        self.due.remove(&slot);
    }

    /// The due partitions, in read order. Later changes of the others count towards `fetch`.
    pub(super) fn targets(&mut self, all: &PartitionMap, versions: Versions, fetch: &Arc<DelayedFetch>) -> Targets {
        for slot in self.idle.take_changed(fetch) {
            if self.watches.remove(&slot).is_some() {
                self.due.insert(slot);
            }
        }

        if self.versions.replace(versions) != Some(versions) {
            self.watches.clear();
            self.due = all.slots().into_iter().collect();
        }

        debug_assert_eq!(self.due.len() + self.watches.len(), all.len(), "each partition is due or watched");
        all.targets_of(&all.in_read_order(self.due.iter().copied()))
    }

    pub(super) fn watch(&mut self, idle: IdlePartition<'_>) {
        let IdlePartition { slot, partition, high_watermark, log_start } = idle;
        if self.due.remove(&slot) {
            self.watches.insert(slot, partition.watch_idle(&self.idle, slot, high_watermark, log_start));
        }
    }
}
