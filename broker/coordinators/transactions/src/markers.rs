//! Keeps a late or duplicated marker request from ending a later transaction. `README.md` has the argument.

use std::collections::BTreeMap;

use millrace_coordinator::Marker;
use millrace_metadata::{ErrorCode, Image, NodeId, TopicId};
use parking_lot::Mutex;

/// Producers share this many entries per coordinator partition, so that none has to expire. If two requests of one
/// entry overtake each other, one is refused and sent again.
const SLOTS: usize = 256;

/// Identifies one attempt to write a transaction's markers. A coordinator partition's later attempts compare greater,
/// also after it has moved to another broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attempt {
    /// The partition of `__transaction_state`.
    pub coordinator_partition: i32,
    /// The index of the metadata image in which the sender looked up the leaders.
    pub metadata_index: u64,
    /// Counts the attempts of the sending process.
    pub number: u64,
}

/// One leader epoch of a partition. The topic id tells it from the same epoch of a recreated topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub topic_id: TopicId,
    pub leader_epoch: i32,
}

/// The part of an attempt that goes to one broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerRequest {
    pub attempt: Attempt,
    /// Each marker may be appended only under the given leadership.
    pub partitions: BTreeMap<(String, i32), Leadership>,
}

/// What to send in one attempt.
#[derive(Debug, Default)]
pub struct MarkerPlan {
    pub by_leader: BTreeMap<NodeId, MarkerRequest>,
    /// Partitions that must wait for newer metadata.
    pub postponed: Vec<(String, i32)>,
}

impl MarkerPlan {
    /// `image` must be at least as new as the coordinator's epoch.
    pub(crate) fn new(attempt: Attempt, image: &Image, unwritten: Vec<(String, i32)>) -> MarkerPlan {
        let mut plan = MarkerPlan::default();
        for (topic, index) in unwritten {
            // The topic was deleted: a coordinator adds only partitions that it knows, and the image that made its
            // successor the leader is at least as new.
            let Some(topic_id) = image.topic_id(&topic) else { continue };
            let Some(partition) = image.partition(&topic, index) else { continue };

            if partition.has_leader() {
                let empty = MarkerRequest { attempt, partitions: BTreeMap::new() };
                let leadership = Leadership { topic_id, leader_epoch: partition.leader_epoch };
                plan.by_leader.entry(partition.leader).or_insert(empty).partitions.insert((topic, index), leadership);
            } else {
                plan.postponed.push((topic, index));
            }
        }
        plan
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Admitted {
    pub attempt: Attempt,
    pub coordinator_epoch: i32,
}

/// The latest attempt that this broker has received, by producer and coordinator partition.
pub(crate) struct MarkerFence([Mutex<BTreeMap<i32, Admitted>>; SLOTS]);

impl MarkerFence {
    pub fn new() -> MarkerFence {
        MarkerFence(std::array::from_fn(|_| Mutex::default()))
    }

    pub fn admit<T>(&self, marker: Marker, attempt: Attempt, append: impl FnOnce() -> T) -> Result<T, ErrorCode> {
        // Held during the append, so that a retry cannot overtake an admitted request.
        let mut slot = self.slot(marker.producer_id).lock();
        if slot.get(&attempt.coordinator_partition).is_some_and(|latest| attempt <= latest.attempt) {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }

        slot.insert(attempt.coordinator_partition, Admitted { attempt, coordinator_epoch: marker.coordinator_epoch });
        Ok(append())
    }

    pub fn latest(&self, producer_id: i64, coordinator_partition: i32) -> Option<Admitted> {
        self.slot(producer_id).lock().get(&coordinator_partition).copied()
    }

    fn slot(&self, producer_id: i64) -> &Mutex<BTreeMap<i32, Admitted>> {
        &self.0[producer_id.unsigned_abs() as usize % SLOTS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_attempt_of_the_same_coordinator_partition_is_admitted() {
        let fence = MarkerFence::new();
        let marker = Marker { producer_id: 7, producer_epoch: 0, coordinator_epoch: 0, committed: true };
        let admits = |coordinator_partition, metadata_index, number| {
            fence.admit(marker, Attempt { coordinator_partition, metadata_index, number }, || ()).is_ok()
        };

        assert!(admits(0, 10, 5));
        assert!(!admits(0, 10, 5), "a duplicate");
        assert!(!admits(0, 10, 4), "overtaken by its retry");
        assert!(admits(0, 11, 0), "the next coordinator");
        assert!(!admits(0, 10, 6), "the deposed coordinator");
        assert!(admits(1, 1, 0), "another coordinator partition");
    }
}
