//! The loads that wait for room in the cache. The partition whose last turn is longest ago comes first.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use millrace_log::PartitionKey;

/// With more partitions, the order starts anew.
const MAX_PARTITIONS: usize = 16_384;

pub struct LoadQueue<T> {
    /// By the last turn of the partition, its hash, and the arrival.
    pub waiting: BTreeMap<(u64, u64, u64), T>,
    last_turns: BTreeMap<PartitionKey, u64>,
    sequence: u64,
}

impl<T> Default for LoadQueue<T> {
    fn default() -> LoadQueue<T> {
        LoadQueue { waiting: BTreeMap::new(), last_turns: BTreeMap::new(), sequence: 0 }
    }
}

impl<T> LoadQueue<T> {
    pub fn push(&mut self, partition: PartitionKey, load: T) {
        let last_turn = self.last_turns.get(&partition).copied().unwrap_or(0);
        // In order of arrival, one consumer at a time would get the whole cache while the others are idle.
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(partition);

        self.sequence += 1;
        self.waiting.insert((last_turn, hash, self.sequence), load);
    }

    pub fn record_turn(&mut self, partition: PartitionKey) {
        if self.last_turns.len() >= MAX_PARTITIONS {
            self.last_turns.clear();
        }
        self.sequence += 1;
        self.last_turns.insert(partition, self.sequence);
    }
}
