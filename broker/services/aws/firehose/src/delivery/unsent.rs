//! The records of a buffer that an endpoint has not accepted.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use crate::record::Origin;

/// Sorted ranges, because this stays in memory between attempts, outside the budget. Compaction can remove records between
/// two attempts, so an index would name another one.
pub struct Unsent(Vec<RangeInclusive<Origin>>);

impl Unsent {
    /// `all` has every record of the buffer, sorted.
    pub fn new(all: &[Origin], unsent: impl Iterator<Item = Origin>) -> Unsent {
        let unsent: HashSet<Origin> = unsent.collect();
        let runs = all.chunk_by(|first, next| unsent.contains(first) == unsent.contains(next));
        Unsent(runs.filter(|run| unsent.contains(&run[0])).map(|run| run[0]..=run[run.len() - 1]).collect())
    }

    pub fn contains(&self, origin: &Origin) -> bool {
        let first = self.0.partition_point(|range| range.end() < origin);
        self.0.get(first).is_some_and(|range| range.contains(origin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subset_is_kept_exactly_and_neighbours_share_a_range() {
        let all = [(0, 1, 0), (0, 1, 1), (0, 2, 0), (0, 9, 0), (1, 0, 0), (2, 1, 0)]
            .map(|(partition, offset, part)| Origin { partition, offset, part, ..Origin::default() });

        for subset in 0..1u32 << all.len() {
            let chosen = Vec::from_iter((0..all.len()).filter(|bit| subset >> bit & 1 == 1).map(|bit| all[bit]));
            let unsent = Unsent::new(&all, chosen.iter().copied());

            assert_eq!(Vec::from_iter(all.into_iter().filter(|origin| unsent.contains(origin))), chosen);
            assert_eq!(unsent.0.len(), (subset & !(subset << 1)).count_ones() as usize);
        }
    }
}
