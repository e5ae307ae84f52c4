//! Refused batches of idempotent producers that have not come again.
//!
//! A client has several batches on their way. Where the log knows the producer, what follows a refused batch is out of
//! order. Where it does not, any batch would be a beginning, and the refused one could never be appended any more; librdkafka
//! even reports it as delivered, as it takes a later success for that of all before. As a client goes on elsewhere only when
//! it has all answers, it is enough to remember this for as long as its connection lives. (Apache Kafka does so for
//! transactions alone: KAFKA-14920.)

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use parking_lot::Mutex;

/// Partitions of a connection of which this is remembered, some 32 bytes each. What is refused beyond is treated as in Kafka.
const MAX: usize = 4096;
/// Sequences begin again at 0 after the largest `i32`.
const SEQUENCES: i64 = 1 << 31;

/// Where a batch stands among those of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The partition's [`key`].
    pub partition: u64,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub epoch: i16,
    /// First sequence of the batch.
    pub sequence: i32,
}

impl Place {
    /// Whether the batch is one of the same producer's later ones.
    fn follows(self, other: Place) -> bool {
        let ahead = (i64::from(self.sequence) - i64::from(other.sequence)).rem_euclid(SEQUENCES);
        (self.producer_id, self.epoch) == (other.producer_id, other.epoch) && (1..SEQUENCES / 2).contains(&ahead)
    }
}

/// A short name of whatever names a partition in requests. If two ever shared one, a client would send a batch once more.
pub fn key(partition: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(partition)
}

/// The first batch of each partition that was refused and has not come again.
#[derive(Debug, Default)]
pub struct Gaps(Mutex<HashMap<u64, Place>>);

impl Gaps {
    /// Whether a batch is missing before this one.
    #[inline]
    pub fn precede(&self, batch: Place) -> bool {
        self.0.lock().get(&batch.partition).is_some_and(|gap| batch.follows(*gap))
    }

    /// The batch was refused.
    pub fn refused(&self, batch: Place) {
        let mut gaps = self.0.lock();
        let first = !gaps.get(&batch.partition).is_some_and(|gap| batch.follows(*gap));
        if first && (gaps.len() < MAX || gaps.contains_key(&batch.partition)) {
            gaps.insert(batch.partition, batch);
        }
    }

    /// The batch is in the log, and so is what comes before it.
    #[inline]
    pub fn taken(&self, batch: Place) {
        self.0.lock().remove(&batch.partition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(partition: i32, producer_id: i64, epoch: i16, sequence: i32) -> Place {
        Place { partition: key(("topic", partition)), producer_id, epoch, sequence }
    }

    #[test]
    fn a_gap_is_there_until_a_batch_is_taken() {
        let gaps = Gaps::default();
        gaps.refused(place(0, 7, 0, 10));
        gaps.refused(place(0, 7, 0, 11));
        assert!(gaps.precede(place(0, 7, 0, 11)) && gaps.precede(place(0, 7, 0, 500)));
        assert!(!gaps.precede(place(0, 7, 0, 10)) && !gaps.precede(place(0, 7, 0, 4)));
        assert!(!gaps.precede(place(1, 7, 0, 11)), "another partition");
        gaps.refused(place(0, 7, 0, 4));
        assert!(gaps.precede(place(0, 7, 0, 10)));
        gaps.taken(place(0, 7, 0, 4));
        assert!(!gaps.precede(place(0, 7, 0, 10)));
    }

    #[test]
    fn a_client_that_begins_anew_misses_nothing() {
        for anew in [place(0, 7, 1, 20), place(0, 8, 0, 20)] {
            let gaps = Gaps::default();
            gaps.refused(place(0, 7, 0, 10));
            assert!(!gaps.precede(anew), "{anew:?}");
            gaps.refused(anew);
            assert!(gaps.precede(Place { sequence: 21, ..anew }), "{anew:?}");
        }
    }

    #[test]
    fn sequences_go_round() {
        let gaps = Gaps::default();
        gaps.refused(place(0, 7, 0, i32::MAX - 1));
        assert!(gaps.precede(place(0, 7, 0, i32::MAX)) && gaps.precede(place(0, 7, 0, 3)));
        assert!(!gaps.precede(place(0, 7, 0, i32::MAX - 2)));
    }

    #[test]
    fn hostile_clients_fill_no_memory() {
        let gaps = Gaps::default();
        (0..2 * MAX as i32).for_each(|partition| gaps.refused(place(partition, 7, 0, 0)));
        assert_eq!(gaps.0.lock().len(), MAX);
    }
}
