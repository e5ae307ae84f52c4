//! What replicas have reported about their logs: where they end, for the election after the ISR was empty, and how far
//! they are cleaned, for the expiry of tombstones and markers.

use crate::ids::{NodeId, TopicId};
use crate::partition::PartitionImage;

/// Leader epochs in a [`LogSummary`].
pub const SUMMARY_EPOCHS_MAX: usize = 16;

/// One past the last offset that a log has of a leader epoch. The greater position belongs to the more recent log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub epoch: i32,
    pub end: i64,
}

/// The end of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSummary {
    /// The last epochs before [`LogComparison::since_epoch`], ascending. Only they can have committed records.
    pub epochs: Vec<LogPosition>,
    /// The end of the whole log.
    pub last: LogPosition,
    /// The high watermark, with the epoch of the record before it.
    pub committed: Option<LogPosition>,
}

impl LogSummary {
    /// Orders logs by completeness. Later uncommitted records decide only between otherwise equal logs.
    pub fn rank(&self) -> (Option<LogPosition>, LogPosition) {
        (self.epochs.last().copied(), self.last)
    }

    /// Whether this log, of the replica on `node`, should lead instead of the eligible log `other`.
    ///
    /// Outside the ELR a later epoch proves nothing: a leader can commit records of an earlier epoch without writing
    /// any of its own. Such a log must contain `other`, or have a committed record that `other` lacks. And no unclean
    /// election may have discarded those records.
    pub fn supersedes(&self, other: &LogSummary, node: NodeId, partition: &PartitionImage) -> bool {
        let Some(last) = self.epochs.last() else { return false };
        if Some(last) <= other.epochs.last() {
            return false;
        }

        let is_current = last.epoch >= partition.unclean_epoch();
        partition.elr.contains(&node)
            || (is_current && self.contains(other))
            || self.has_committed_beyond(other, partition)
    }

    /// Whether `other` lacks a record of this log that was committed since the last unclean election.
    pub fn has_committed_beyond(&self, other: &LogSummary, partition: &PartitionImage) -> bool {
        self.committed.is_some_and(|committed| committed.epoch >= partition.unclean_epoch() && other.lacks(committed))
    }

    fn lacks(&self, committed: LogPosition) -> bool {
        // Retention can leave a complete log without epochs.
        self.last.end < committed.end || self.epochs.last().is_some_and(|last| *last < committed)
    }

    fn contains(&self, other: &LogSummary) -> bool {
        match other.epochs.last() {
            Some(last) => self.epochs.iter().any(|own| own.epoch == last.epoch && own.end >= last.end),
            None => other.last.end == 0,
        }
    }
}

/// A replica that has reported its log for an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    /// A later incarnation may have another log.
    pub broker_epoch: i64,
    pub log: LogSummary,
    /// The replica no longer waits for those that have not reported.
    pub has_waited: bool,
}

/// The comparison of a partition's logs. It begins when the ISR is empty, and lasts until the partition has a leader
/// and no ELR. The high watermark cannot advance before that, so a more complete log that returns can still take over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogComparison {
    /// No record of this leader epoch or a later one is committed.
    pub since_epoch: i32,
    /// The reports of the current leader epoch.
    pub candidates: Vec<Candidate>,
    /// The leader's log at its election.
    pub elected: Option<LogSummary>,
}

impl LogComparison {
    pub fn candidate(&self, node: NodeId) -> Option<&Candidate> {
        self.candidates.iter().find(|candidate| candidate.node == node)
    }
}

/// The progress of one replica's log cleaner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanerProgress {
    pub node: NodeId,
    pub clean_end: i64,
    /// Tombstones or markers below `clean_end` are due for removal, so the other replicas must clean that far.
    pub is_waiting: bool,
}

/// The reports about one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaLogs {
    pub comparison: Option<LogComparison>,
    pub cleaners: Vec<CleanerProgress>,
    /// Every replica was in the ISR and had cleaned up to this offset. Tombstones and markers below it may be gone.
    pub expiry_offset: i64,
}

impl ReplicaLogs {
    /// A partition without reports.
    pub const NONE: &ReplicaLogs = &ReplicaLogs { comparison: None, cleaners: Vec::new(), expiry_offset: 0 };

    pub fn cleaner(&self, node: NodeId) -> CleanerProgress {
        let reported = self.cleaners.iter().find(|cleaner| cleaner.node == node);
        reported.copied().unwrap_or(CleanerProgress { node, clean_end: 0, is_waiting: false })
    }

    /// The expiry offset that the reports allow now. It never passes the log end offset of a replica.
    pub fn next_expiry_offset(&self, partition: &PartitionImage) -> i64 {
        let clean_end = |node: &NodeId| if partition.isr.contains(node) { self.cleaner(*node).clean_end } else { 0 };
        partition.replicas.iter().map(clean_end).min().unwrap_or(0).max(self.expiry_offset)
    }

    /// The offset up to which some replica waits for the others to clean.
    pub fn awaited_clean_end(&self) -> i64 {
        let waiting = self.cleaners.iter().filter(|cleaner| cleaner.is_waiting);
        waiting.map(|cleaner| cleaner.clean_end).max().unwrap_or(0)
    }

    /// Drops the reports that a partition change has outdated. `partition` is its result.
    pub(crate) fn follow(&mut self, partition: &PartitionImage, is_new_epoch: bool) {
        if is_new_epoch && partition.recovering && partition.has_leader() {
            // An unclean leader assigns offsets again.
            *self = ReplicaLogs::default();
        }
        self.cleaners.retain(|cleaner| partition.replicas.contains(&cleaner.node));

        if partition.has_leader() && partition.elr.is_empty() {
            self.comparison = None;
        }
        if let Some(comparison) = self.comparison.as_mut().filter(|_| is_new_epoch) {
            let winner = comparison.candidate(partition.leader).map(|candidate| candidate.log.clone());
            comparison.elected = winner.or(comparison.elected.take()).filter(|_| partition.has_leader());
            comparison.candidates.clear();
        }
    }
}

/// A broker's report about one of its logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogReport {
    pub topic: TopicId,
    pub partition: i32,
    /// The report is ignored in any other leader epoch.
    pub leader_epoch: i32,
    pub status: LogStatus,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogStatus {
    /// See [`Candidate`].
    End { log: LogSummary, has_waited: bool },
    /// See [`CleanerProgress`].
    Cleaned { clean_end: i64, is_waiting: bool },
}
