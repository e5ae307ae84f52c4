//! Counts the states of tiered storage that runs reach.

use std::fmt;
use std::ops::AddAssign;

#[derive(Debug, Clone, Copy)]
pub enum Count {
    /// Committed manifests with each of these properties.
    Chunks,
    InnerPages,
    Merges,
    Refreshes,
    Compactions,
    Replacements,
    SpilledStates,
    Generations,
    SweptObjects,
    Evictions,
    /// Reads that the bucket served to consumers.
    RemoteReads,
    RemoteLookups,
    RebuiltFollowers,
    RebuiltLeaders,
    RemovedHeads,
    /// Deleted or overwritten records that the bucket was searched for.
    ErasedRecords,
    /// Manifests in which damaged entries were uploaded again.
    Repairs,
    /// A restored cluster found a later lease in the bucket.
    Releases,
    /// Checks with which a second cluster found that the bucket is not its own.
    RefusedClones,
    RefusedClaims,
}

pub const COUNTS: [Count; 20] = [
    Count::Chunks,
    Count::InnerPages,
    Count::Merges,
    Count::Refreshes,
    Count::Compactions,
    Count::Replacements,
    Count::SpilledStates,
    Count::Generations,
    Count::SweptObjects,
    Count::Evictions,
    Count::RemoteReads,
    Count::RemoteLookups,
    Count::RebuiltFollowers,
    Count::RebuiltLeaders,
    Count::RemovedHeads,
    Count::ErasedRecords,
    Count::Repairs,
    Count::Releases,
    Count::RefusedClones,
    Count::RefusedClaims,
];

#[derive(Clone, Copy, Default)]
pub struct TieringStats([u64; COUNTS.len()]);

impl TieringStats {
    pub fn add(&mut self, count: Count, number: impl Into<u64>) {
        self.0[count as usize] += number.into();
    }

    pub fn get(&self, count: Count) -> u64 {
        self.0[count as usize]
    }
}

impl AddAssign for TieringStats {
    fn add_assign(&mut self, other: TieringStats) {
        for count in COUNTS {
            self.add(count, other.get(count));
        }
    }
}

impl fmt::Debug for TieringStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(COUNTS.iter().zip(self.0).filter(|(_, number)| *number > 0)).finish()
    }
}
