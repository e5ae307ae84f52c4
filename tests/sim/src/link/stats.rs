//! Counts the states of links that runs reach.

use std::fmt;
use std::ops::AddAssign;

#[derive(Debug, Clone, Copy)]
pub enum LinkCount {
    /// Committed records that were compared with the source's.
    CopiedRecords,
    /// Offsets that the source had compacted or deleted before they were copied.
    CompactedOffsets,
    DeletedOffsets,
    /// Transactions that a copy aborted at such a deletion, and in a promotion.
    GapAborts,
    PromotionAborts,
    /// Last batches that a new leader compared with the source's, and those of them that it read from the bucket.
    Tails,
    RemoteTails,
    AddedPartitions,
    /// Failures, by reason.
    Truncations,
    MissedTombstones,
    Recreations,
    PlannedPromotions,
    CancelledPromotions,
    ForcedPromotions,
    /// Client writes before and after a promotion.
    RefusedWrites,
    LocalRecords,
    /// Fetches of the group's offset after a planned promotion that had to return the source's.
    MovedGroups,
    /// Those of them for which the link had to replace the commit of a trial run.
    ReplacedTrials,
    /// Commits of the link that had to follow the records of another topic.
    OrderedOffsets,
    /// Changes of the ACLs, by copy: those compared with the source's, and those that had to spare the copy.
    CopiedRules,
    KeptRules,
    /// Partitions that were still copying at the end, and equal to their sources.
    Converged,
}

/// The states that a few seeds reach.
pub const COMMON: [LinkCount; 8] = [
    LinkCount::OrderedOffsets,
    LinkCount::CopiedRules,
    LinkCount::CopiedRecords,
    LinkCount::Tails,
    LinkCount::PlannedPromotions,
    LinkCount::RefusedWrites,
    LinkCount::LocalRecords,
    LinkCount::Converged,
];

pub const RARE: [LinkCount; 14] = [
    LinkCount::ReplacedTrials,
    LinkCount::KeptRules,
    LinkCount::CompactedOffsets,
    LinkCount::ForcedPromotions,
    LinkCount::MovedGroups,
    LinkCount::DeletedOffsets,
    LinkCount::GapAborts,
    LinkCount::PromotionAborts,
    LinkCount::RemoteTails,
    LinkCount::AddedPartitions,
    LinkCount::Truncations,
    LinkCount::MissedTombstones,
    LinkCount::Recreations,
    LinkCount::CancelledPromotions,
];

#[derive(Clone, Copy, Default)]
pub struct LinkStats([u64; COMMON.len() + RARE.len()]);

impl LinkStats {
    pub fn add(&mut self, count: LinkCount, number: impl Into<u64>) {
        self.0[count as usize] += number.into();
    }

    pub fn get(&self, count: LinkCount) -> u64 {
        self.0[count as usize]
    }
}

impl AddAssign for LinkStats {
    fn add_assign(&mut self, other: LinkStats) {
        for count in COMMON.into_iter().chain(RARE) {
            self.add(count, other.get(count));
        }
    }
}

impl fmt::Debug for LinkStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = COMMON.into_iter().chain(RARE).map(|count| (count, self.get(count)));
        f.debug_map().entries(counts.filter(|(_, number)| *number > 0)).finish()
    }
}
