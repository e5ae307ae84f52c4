//! Tracks rejected batches that an idempotent producer has not resent yet.
//!
//! A producer has several batches in flight. If the log knows the producer, it rejects the batches after a rejected one
//! as out of order. If it does not, it accepts any first sequence, and the rejected batch can never be appended.
//! librdkafka even reports that batch as delivered, because it takes a later success as an acknowledgement of all
//! earlier batches. Apache Kafka has this check only for transactions (KAFKA-14920).
//!
//! The state is per connection, because a client switches brokers only after it has all responses. librdkafka's thread
//! for the new leader can still send a later batch before the thread for the old one has queued the rejected batch again.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use parking_lot::Mutex;

/// Partitions tracked per connection, about 64 bytes each. Further partitions behave as in Kafka.
const MAX_PARTITIONS: usize = 4096;
/// Sequences wrap to 0 after `i32::MAX`.
const SEQUENCES: i64 = 1 << 31;

/// The position of a batch in its producer's sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSequence {
    /// The partition's [`key`].
    pub partition: u64,
    pub producer_id: i64,
    pub epoch: i16,
    /// First sequence of the batch.
    pub sequence: i32,
}

impl BatchSequence {
    /// Whether this batch comes after `other`, from the same producer and epoch.
    fn follows(self, other: BatchSequence) -> bool {
        let ahead = (i64::from(self.sequence) - i64::from(other.sequence)).rem_euclid(SEQUENCES);
        (self.producer_id, self.epoch) == (other.producer_id, other.epoch) && (1..SEQUENCES / 2).contains(&ahead)
    }
}

/// Hashes a partition's identifier. A collision only makes a client resend a batch.
pub fn key(partition: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(partition)
}

#[derive(Debug)]
struct Gap {
    /// The earliest rejected batch that has not been resent.
    first: BatchSequence,
    /// Its error code.
    error: i16,
    /// The latest batch that was given this error.
    last: BatchSequence,
}

/// By partition.
#[derive(Debug, Default)]
pub struct SequenceGaps(Mutex<HashMap<u64, Gap>>);

impl SequenceGaps {
    /// Whether a batch is missing before this one.
    #[inline]
    pub fn has_gap_before(&self, batch: BatchSequence) -> bool {
        self.0.lock().get(&batch.partition).is_some_and(|gap| batch.follows(gap.first))
    }

    /// The error code of the batch that is missing before this one. `None` if this batch has had it before: its client
    /// did not resend the missing one.
    pub fn inherit_error(&self, batch: BatchSequence) -> Option<i16> {
        let mut gaps = self.0.lock();
        let gap = gaps.get_mut(&batch.partition).filter(|gap| batch.follows(gap.last))?;
        gap.last = batch;
        Some(gap.error)
    }

    /// Records a batch that is out of order although this connection has rejected neither it nor one before it.
    /// Returns `false`, and changes nothing, for any other batch or if too many partitions are tracked.
    pub fn open_at(&self, batch: BatchSequence, error: i16) -> bool {
        let mut gaps = self.0.lock();
        let can_open = match gaps.get(&batch.partition) {
            Some(gap) => batch != gap.first && !batch.follows(gap.first),
            None => gaps.len() < MAX_PARTITIONS,
        };

        if can_open {
            gaps.insert(batch.partition, Gap { first: batch, error, last: batch });
        }
        can_open
    }

    /// Clears the gap if this batch has inherited its error, and the client has not resent the missing one first.
    pub fn close_if_resent(&self, batch: BatchSequence) {
        let mut gaps = self.0.lock();
        if gaps.get(&batch.partition).is_some_and(|gap| batch.follows(gap.first) && !batch.follows(gap.last)) {
            gaps.remove(&batch.partition);
        }
    }

    /// Records a rejected batch and its error code.
    pub fn on_rejected(&self, batch: BatchSequence, error: i16) {
        let mut gaps = self.0.lock();
        let first = !gaps.get(&batch.partition).is_some_and(|gap| batch.follows(gap.first));
        if first && (gaps.len() < MAX_PARTITIONS || gaps.contains_key(&batch.partition)) {
            gaps.insert(batch.partition, Gap { first: batch, error, last: batch });
        }
    }

    /// Clears the gap: this batch and all earlier ones are in the log.
    #[inline]
    pub fn on_appended(&self, batch: BatchSequence) {
        self.0.lock().remove(&batch.partition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(partition: i32, producer_id: i64, epoch: i16, sequence: i32) -> BatchSequence {
        BatchSequence { partition: key(("topic", partition)), producer_id, epoch, sequence }
    }

    #[test]
    fn gap_lasts_until_a_batch_is_appended() {
        let gaps = SequenceGaps::default();
        gaps.on_rejected(batch(0, 7, 0, 10), 19);
        gaps.on_rejected(batch(0, 7, 0, 11), 19);
        assert!(gaps.has_gap_before(batch(0, 7, 0, 11)) && gaps.has_gap_before(batch(0, 7, 0, 500)));
        assert!(!gaps.has_gap_before(batch(0, 7, 0, 10)) && !gaps.has_gap_before(batch(0, 7, 0, 4)));
        assert!(!gaps.has_gap_before(batch(1, 7, 0, 11)), "another partition");
        gaps.on_rejected(batch(0, 7, 0, 4), 19);
        assert!(gaps.has_gap_before(batch(0, 7, 0, 10)));
        gaps.on_appended(batch(0, 7, 0, 4));
        assert!(!gaps.has_gap_before(batch(0, 7, 0, 10)));
    }

    #[test]
    fn new_epoch_or_producer_id_has_no_gap() {
        for restarted in [batch(0, 7, 1, 20), batch(0, 8, 0, 20)] {
            let gaps = SequenceGaps::default();
            gaps.on_rejected(batch(0, 7, 0, 10), 19);
            assert!(!gaps.has_gap_before(restarted), "{restarted:?}");
            gaps.on_rejected(restarted, 19);
            assert!(gaps.has_gap_before(BatchSequence { sequence: 21, ..restarted }), "{restarted:?}");
        }
    }

    #[test]
    fn a_gap_opens_once_at_each_first_batch() {
        let gaps = SequenceGaps::default();
        assert!(gaps.open_at(batch(0, 7, 0, 12), 6));
        assert_eq!(gaps.inherit_error(batch(0, 7, 0, 13)), Some(6));
        assert!(!gaps.open_at(batch(0, 7, 0, 12), 6) && !gaps.open_at(batch(0, 7, 0, 13), 6));

        assert!(gaps.open_at(batch(0, 7, 0, 11), 6), "an earlier batch");
        assert!(gaps.open_at(batch(0, 7, 1, 11), 6), "another epoch");
    }

    #[test]
    fn sequences_wrap_around() {
        let gaps = SequenceGaps::default();
        gaps.on_rejected(batch(0, 7, 0, i32::MAX - 1), 19);
        assert!(gaps.has_gap_before(batch(0, 7, 0, i32::MAX)) && gaps.has_gap_before(batch(0, 7, 0, 3)));
        assert!(!gaps.has_gap_before(batch(0, 7, 0, i32::MAX - 2)));
    }

    #[test]
    fn tracked_partitions_are_bounded() {
        let gaps = SequenceGaps::default();
        (0..2 * MAX_PARTITIONS as i32).for_each(|partition| gaps.on_rejected(batch(partition, 7, 0, 0), 19));
        assert!(!gaps.open_at(batch(-1, 7, 0, 5), 6), "its retry could not be recognized");
        assert_eq!(gaps.0.lock().len(), MAX_PARTITIONS);
    }
}
