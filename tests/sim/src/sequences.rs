//! An idempotent producer's records appear once and in order.
//!
//! As in Kafka, a replica that starts at its leader's log start offset does not know the producers whose records are all
//! deleted. It accepts any of their batches.

use std::collections::BTreeMap;

use millrace_log::producer::WINDOW;
use millrace_metadata::NodeId;

use crate::invariants::Violation;
use crate::rpc::{Rec, is_idempotent};

const ONCE: &str = "idempotent records appear once and in order";

/// The offsets below which the replicas of a partition need not know the producers.
#[derive(Debug, Default)]
pub struct Forgotten {
    /// The log start offset at which each replica has begun without the earlier records.
    skipped: BTreeMap<NodeId, usize>,
    /// The highest of those among the replicas that have led since.
    pub skipped_end: usize,
    /// The local start offset at which a replica has truncated at least a window's worth of one producer's records.
    truncated: BTreeMap<(NodeId, u64), i64>,
}

impl Forgotten {
    pub fn on_skip(&mut self, node: NodeId, start: usize) {
        self.skipped.insert(node, start);
    }

    pub fn on_leader(&mut self, node: NodeId) {
        self.skipped_end = self.skipped_end.max(self.skipped.get(&node).copied().unwrap_or(0));
    }

    pub fn on_truncation(&mut self, node: NodeId, removed: &[Rec], local_start: i64) {
        let mut counts = BTreeMap::new();
        for producer in removed.iter().filter_map(sender) {
            *counts.entry(producer).or_insert(0) += 1;
        }

        for (producer, _) in counts.into_iter().filter(|(_, count)| *count >= WINDOW) {
            self.truncated.insert((node, producer), local_start);
        }
    }

    /// Whether the record at `offset` had left the replica's window and its disk before a truncation. Its producer has
    /// sent five later ones, so it does not retry it, and [`check`] makes no exception for it.
    pub fn is_truncated_away(&self, node: NodeId, committed: &[Rec], offset: i64) -> bool {
        let producer = committed.get(offset as usize).and_then(sender);
        producer.and_then(|producer| self.truncated.get(&(node, producer))).is_some_and(|start| offset < *start)
    }
}

fn producer_of(value: u64) -> u64 {
    value >> 32
}

/// Unlike [`producer_of`], it is the same for all transactions of a producer.
fn sender(rec: &Rec) -> Option<u64> {
    match rec.producer {
        Some(producer) => Some(producer.id.cast_unsigned()),
        None => is_idempotent(rec.value).then_some(rec.value & !u64::from(u32::MAX)),
    }
}

/// The offset and value of each idempotent record.
fn idempotent(committed: &[Rec]) -> impl Iterator<Item = (usize, u64)> {
    committed.iter().map(|rec| rec.value).enumerate().filter(|(_, value)| is_idempotent(*value))
}

/// Some leader never had the records below `skipped_end`.
pub fn check(committed: &[Rec], skipped_end: usize) -> Result<(), Violation> {
    let mut latest = BTreeMap::new();
    for (offset, value) in idempotent(committed) {
        match latest.get(&producer_of(value)).filter(|(_, earlier)| *earlier >= value) {
            Some((earlier_offset, _)) if *earlier_offset < skipped_end => {}
            Some((_, earlier)) => {
                return Err(Violation::new(ONCE, format!("{value:x} at {offset} follows {earlier:x}")));
            }
            None => drop(latest.insert(producer_of(value), (offset, value))),
        }
    }
    Ok(())
}

/// Whether a replica may have lost the sequence of the producer that sends `value`.
pub fn may_be_forgotten(committed: &[Rec], skipped_end: usize, value: u64) -> bool {
    let own = idempotent(committed).filter(|(_, other)| producer_of(*other) == producer_of(value));
    own.max_by_key(|(_, other)| *other).is_some_and(|(offset, _)| offset < skipped_end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::IDEMPOTENT;

    fn log(numbers: &[u64]) -> Vec<Rec> {
        numbers.iter().map(|number| Rec { value: IDEMPOTENT | number, ..Rec::ABSENT }).collect()
    }

    #[test]
    fn only_a_producer_without_a_retained_record_may_repeat_one() {
        for (numbers, skipped_end, is_accepted) in [
            (&[1, 2, 3][..], 0, true),
            (&[1, 2, 2], 0, false),
            (&[1, 2, 1], 1, false),
            (&[1, 2, 1, 2, 3], 2, true),
            (&[1, 2, 3, 1], 2, false),
        ] {
            assert_eq!(check(&log(numbers), skipped_end).is_ok(), is_accepted, "{numbers:?} from {skipped_end}");
        }
    }

    #[test]
    fn a_skip_counts_only_once_its_replica_leads() {
        let mut forgotten = Forgotten::default();
        forgotten.on_skip(2, 7);
        forgotten.on_leader(1);
        assert_eq!(forgotten.skipped_end, 0);

        forgotten.on_leader(2);
        assert_eq!(forgotten.skipped_end, 7);
    }

    #[test]
    fn a_truncation_excuses_only_the_evicted_records_of_a_producer_that_lost_its_whole_window() {
        const SECOND: u64 = 1 << 32;
        let committed = log(&[1, SECOND | 1, 2]);

        for (removed, node, offset, is_excused) in [
            (&[3, 4, 5, 6, 7], 1, 0, true),
            (&[3, 4, 5, 6, 7], 2, 0, false),
            (&[3, 4, 5, 6, 7], 1, 1, false),
            (&[3, 4, 5, 6, 7], 1, 2, false),
            (&[3, 4, 5, 6, SECOND | 2], 1, 0, false),
        ] {
            let mut forgotten = Forgotten::default();
            forgotten.on_truncation(1, &log(removed), 2);
            assert_eq!(
                forgotten.is_truncated_away(node, &committed, offset),
                is_excused,
                "{removed:?} {node} {offset}"
            );
        }
    }

    #[test]
    fn a_retained_record_keeps_its_producer_known() {
        let is_forgotten = |numbers, skipped_end| may_be_forgotten(&log(numbers), skipped_end, IDEMPOTENT | 9);
        assert!(is_forgotten(&[1, 2, 1], 2));
        assert!(!is_forgotten(&[1, 2, 1], 1));
    }
}
