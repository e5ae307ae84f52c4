//! The planner's input.

use std::collections::{BTreeMap, BTreeSet};

pub type BrokerId = i32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Spread the replicas of each partition across racks.
    Racks,
    /// Balance bytes per broker.
    Disk,
    /// Balance replicas per broker.
    Replicas,
    /// Balance preferred leaders per broker.
    Leaders,
}

impl Goal {
    pub const ALL: [Goal; 4] = [Goal::Racks, Goal::Disk, Goal::Replicas, Goal::Leaders];
}

#[derive(Debug, Clone)]
pub struct Partition<'a> {
    pub topic: &'a str,
    /// The preferred leader first.
    pub replicas: &'a [BrokerId],
    /// The size of one replica.
    pub bytes: u64,
}

/// A broker that may gain replicas and leaders.
#[derive(Debug, Clone)]
pub struct Target {
    pub rack: Option<String>,
    /// Its new replicas stay below this size in total. With 0 it gains only leaders.
    pub room_bytes: u64,
}

/// A data directory that must lose replicas, whatever the goals are.
#[derive(Debug, Clone)]
pub struct FillingDisk {
    pub broker: BrokerId,
    pub excess_bytes: u64,
    /// What it holds, as indexes into [`Cluster::partitions`].
    pub partitions: Vec<usize>,
}

#[derive(Debug, Clone, Default)]
pub struct Cluster<'a> {
    pub partitions: Vec<Partition<'a>>,
    pub targets: BTreeMap<BrokerId, Target>,
    pub filling: Vec<FillingDisk>,
    /// Brokers that are not registered. Their replicas move, whatever the goals are.
    pub removed: BTreeSet<BrokerId>,
}

impl Cluster<'_> {
    pub(crate) fn rack(&self, broker: BrokerId) -> Option<&str> {
        self.targets.get(&broker)?.rack.as_deref()
    }

    /// Counts the other `replicas` in the rack of `broker`.
    pub(crate) fn rack_mates(&self, replicas: impl IntoIterator<Item = BrokerId>, broker: BrokerId) -> usize {
        let Some(rack) = self.rack(broker) else { return 0 };
        replicas.into_iter().filter(|other| *other != broker && self.rack(*other) == Some(rack)).count()
    }
}
