//! Counters that show whether runs reach the states that they are meant to check.

use std::ops::AddAssign;

use crate::bucket::stats::TieringStats;
use crate::link::stats::LinkStats;

#[derive(Debug, Clone, Copy, Default)]
pub struct Stats {
    pub events: u64,
    pub acknowledged: u64,
    pub read: u64,
    pub elections: u64,
    /// Transactions whose commit was acknowledged.
    pub committed: u64,
    pub offset_commits: u64,
    /// Partitions that moved between members of a consumer group, and changes of such a group's coordinator.
    pub handovers: u64,
    pub failovers: u64,
    /// Acknowledged writes to the lease table.
    pub lease_writes: u64,
    /// Acknowledged registrations and permanent deletions of schemas.
    pub schemas_registered: u64,
    pub schemas_erased: u64,
    pub removed_tombstones: u64,
    pub removed_markers: u64,
    pub damaged_batches: u64,
    /// Brokers restored from a snapshot, and clusters restored from a backup.
    pub rollbacks: u64,
    pub restores: u64,
    pub partitions: u64,
    /// Partitions whose faults exceeded the guarantee.
    pub excused: u64,
    /// Runs in which one of them belongs to `__transaction_state`.
    pub lost_coordinators: u64,
    /// The longest simulated recovery time, in ms.
    pub recovery_ms: u64,
    pub tiering: TieringStats,
    pub link: LinkStats,
}

impl AddAssign for Stats {
    fn add_assign(&mut self, other: Stats) {
        self.events += other.events;
        self.acknowledged += other.acknowledged;
        self.read += other.read;
        self.elections += other.elections;
        self.committed += other.committed;
        self.offset_commits += other.offset_commits;
        self.handovers += other.handovers;
        self.failovers += other.failovers;
        self.lease_writes += other.lease_writes;
        self.schemas_registered += other.schemas_registered;
        self.schemas_erased += other.schemas_erased;
        self.removed_tombstones += other.removed_tombstones;
        self.removed_markers += other.removed_markers;
        self.damaged_batches += other.damaged_batches;
        self.rollbacks += other.rollbacks;
        self.restores += other.restores;
        self.partitions += other.partitions;
        self.excused += other.excused;
        self.lost_coordinators += other.lost_coordinators;
        self.tiering += other.tiering;
        self.link += other.link;
        self.recovery_ms = self.recovery_ms.max(other.recovery_ms);
    }
}
