//! An idempotent producer's records appear once and in order.
//!
//! As in Kafka, a replica that starts at its leader's log start offset does not know the producers whose records are all
//! deleted. It accepts any of their batches.

use std::collections::BTreeMap;

use crate::invariants::Violation;
use crate::rpc::{Rec, is_idempotent};

const ONCE: &str = "idempotent records appear once and in order";

fn producer_of(value: u64) -> u64 {
    value >> 32
}

/// The offset and value of each idempotent record.
fn idempotent(committed: &[Rec]) -> impl Iterator<Item = (usize, u64)> {
    committed.iter().map(|rec| rec.value).enumerate().filter(|(_, value)| is_idempotent(*value))
}

/// Some replica never had the records below `skipped_end`.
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
    fn a_retained_record_keeps_its_producer_known() {
        let is_forgotten = |numbers, skipped_end| may_be_forgotten(&log(numbers), skipped_end, IDEMPOTENT | 9);
        assert!(is_forgotten(&[1, 2, 1], 2));
        assert!(!is_forgotten(&[1, 2, 1], 1));
    }
}
