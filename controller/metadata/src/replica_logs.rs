//! What replicas have reported about their logs: where they end, for the election after the ISR was empty, how far
//! they are cleaned, for the expiry of tombstones and markers, and what their leaders have deleted.

use crate::ids::{NodeId, TopicId};
use crate::levels::ONE_HISTORY;
use crate::partition::PartitionImage;

/// Leader epochs in a [`LogSummary`].
pub const SUMMARY_EPOCHS_MAX: usize = 16;

/// One past the last offset that a log has of a leader epoch. The greater position belongs to the more recent log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub epoch: i32,
    pub end: i64,
}

/// The start and the end of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSummary {
    /// The log start offset; 0 below [`crate::features::PROVISIONAL_ELECTIONS`].
    pub start: i64,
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
        if self.has_deleted_beyond(other, partition) {
            return true;
        }

        let Some(last) = self.epochs.last() else { return false };
        if Some(last) <= other.epochs.last() || other.has_deleted_beyond(self, partition) {
            return false;
        }

        let is_current = last.epoch >= partition.unclean_epoch();
        partition.elr.contains(&node)
            || (is_current && self.contains(other))
            || self.has_committed_beyond(other, partition)
    }

    /// Whether this log shows that `other` lacks committed records.
    pub fn proves_incomplete(&self, other: &LogSummary, partition: &PartitionImage) -> bool {
        self.has_deleted_beyond(other, partition) || self.has_committed_beyond(other, partition)
    }

    /// Whether `other` lacks a record of this log that was committed since the last unclean election.
    pub fn has_committed_beyond(&self, other: &LogSummary, partition: &PartitionImage) -> bool {
        self.committed.is_some_and(|committed| committed.epoch >= partition.unclean_epoch() && other.lacks(committed))
    }

    /// Only committed records can be deleted, so a log that ends before this one starts is incomplete.
    fn has_deleted_beyond(&self, other: &LogSummary, partition: &PartitionImage) -> bool {
        self.start > other.last.end && self.has_current_offsets(partition)
    }

    /// Whether no unclean election has assigned this log's offsets again. A log without records may have lost its
    /// epochs, and then counts as being from the first.
    fn has_current_offsets(&self, partition: &PartitionImage) -> bool {
        self.last.epoch.max(0) >= partition.unclean_epoch()
    }

    /// One past the last record that may be committed.
    fn committable_end(&self) -> i64 {
        self.epochs.last().map_or(self.start, |last| last.end)
    }

    /// Moves the start to that of `other`, if the records that `other` has deleted are the same as in this log.
    fn adopt_start(&mut self, other: &LogSummary, partition: &PartitionImage) {
        let is_emptied = other.start == other.last.end && other.has_current_offsets(partition);
        if (is_emptied || self.contains(other)) && other.start <= self.committable_end() {
            self.start = self.start.max(other.start);
        }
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

/// How an election compares logs. The records above a stored high watermark may or may not have been acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogOrder {
    /// No write was acknowledged since the ISR was empty, so it costs nothing to keep such records.
    Longest,
    /// A leader may have acknowledged writes with `acks=1`. Only records that are known to be committed outweigh them.
    Latest,
}

impl LogOrder {
    pub fn rank(self, log: &LogSummary) -> (Option<LogPosition>, LogPosition) {
        match self {
            LogOrder::Longest => log.rank(),
            LogOrder::Latest => (None, log.last),
        }
    }

    /// See [`LogSummary::supersedes`].
    pub fn supersedes(self, log: &LogSummary, other: &LogSummary, node: NodeId, partition: &PartitionImage) -> bool {
        log.supersedes(other, node, partition) && (self == LogOrder::Longest || log.proves_incomplete(other, partition))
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

/// The comparison of a partition's logs. It begins when the ISR is empty, and lasts until the partition has a
/// confirmed leader and no ELR. No new record commits before that, so a more complete log that returns can take over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogComparison {
    /// No record of this leader epoch or a later one is committed.
    pub since_epoch: i32,
    /// The reports of the current leader epoch.
    pub candidates: Vec<Candidate>,
    /// The leader's log at its election, without the records that other replicas have deleted.
    pub elected: Option<LogSummary>,
    /// The leader may commit only the records with which it was elected. Ends with [`LogStatus::Appended`], or when all
    /// replicas are in the ISR.
    pub is_provisional: bool,
}

impl LogComparison {
    pub fn candidate(&self, node: NodeId) -> Option<&Candidate> {
        self.candidates.iter().find(|candidate| candidate.node == node)
    }

    /// The log of the partition's new leader, if it has reported one.
    fn winner(&self, partition: &PartitionImage) -> Option<LogSummary> {
        let mut winner = self.candidate(partition.leader)?.log.clone();
        for other in self.candidates.iter().map(|candidate| &candidate.log).chain(&self.elected) {
            winner.adopt_start(other, partition);
        }
        Some(winner)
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
    /// Each deletes the records below its `end` that were written up to its `epoch`. So it spares the records that get
    /// the same offsets after a loss. Only such a loss leads to more than one.
    pub trims: Vec<LogPosition>,
}

impl ReplicaLogs {
    /// A partition without reports.
    pub const NONE: &ReplicaLogs =
        &ReplicaLogs { comparison: None, cleaners: Vec::new(), expiry_offset: 0, trims: Vec::new() };

    pub fn cleaner(&self, node: NodeId) -> CleanerProgress {
        let reported = self.cleaners.iter().find(|cleaner| cleaner.node == node);
        reported.copied().unwrap_or(CleanerProgress { node, clean_end: 0, is_waiting: false })
    }

    /// Whether the records that `trim` deletes are already deleted.
    pub fn has_trim(&self, trim: LogPosition) -> bool {
        trim.end <= 0 || self.trims.iter().any(|known| known.epoch >= trim.epoch && known.end >= trim.end)
    }

    /// `trim` is of the current leader epoch.
    pub fn add_trim(&mut self, trim: LogPosition) {
        if !self.has_trim(trim) {
            self.trims.retain(|known| known.end > trim.end);
            self.trims.push(trim);
        }
    }

    /// See [`LogComparison::elected`].
    pub fn elected(&self) -> Option<&LogSummary> {
        self.comparison.as_ref()?.elected.as_ref()
    }

    /// `level` is the cluster's `millrace.version`.
    pub fn order(&self, level: i16) -> LogOrder {
        let is_confirmed = self.comparison.as_ref().is_some_and(|comparison| !comparison.is_provisional);
        if is_confirmed && level >= ONE_HISTORY { LogOrder::Latest } else { LogOrder::Longest }
    }

    /// The highest high watermark of a provisional leader; `None` if there is no such leader.
    pub fn commit_limit(&self) -> Option<i64> {
        let comparison = self.comparison.as_ref().filter(|comparison| comparison.is_provisional)?;
        comparison.elected.as_ref().map(LogSummary::committable_end)
    }

    /// The expiry offset that the reports allow now. It never passes the log end offset of a replica.
    pub fn next_expiry_offset(&self, partition: &PartitionImage) -> i64 {
        let replicas = partition.replicas.iter();
        let clean_ends = replicas.map(|r| if partition.isr.contains(r) { self.cleaner(*r).clean_end } else { 0 });
        clean_ends.min().unwrap_or(0).max(self.expiry_offset)
    }

    /// The offset up to which some replica waits for the others to clean.
    pub fn awaited_clean_end(&self) -> i64 {
        let waiting = self.cleaners.iter().filter(|cleaner| cleaner.is_waiting);
        waiting.map(|cleaner| cleaner.clean_end).max().unwrap_or(0)
    }

    /// A replica may return to the ISR with another log, so it must report its progress again.
    pub(crate) fn reset_cleaners_outside(&mut self, isr: &[NodeId]) {
        for cleaner in self.cleaners.iter_mut().filter(|cleaner| !isr.contains(&cleaner.node)) {
            *cleaner = CleanerProgress { node: cleaner.node, clean_end: 0, is_waiting: false };
        }
    }

    /// Drops the reports that a partition change has outdated. `partition` is its result.
    pub(crate) fn follow(&mut self, partition: &PartitionImage, is_new_epoch: bool) {
        if is_new_epoch && partition.recovering && partition.has_leader() {
            // An unclean leader assigns offsets again.
            *self = ReplicaLogs { trims: std::mem::take(&mut self.trims), ..ReplicaLogs::default() };
        }
        self.cleaners.retain(|cleaner| partition.replicas.contains(&cleaner.node));

        if let Some(comparison) = self.comparison.as_mut().filter(|_| is_new_epoch) {
            let winner = comparison.winner(partition);
            comparison.elected = winner.or(comparison.elected.take()).filter(|_| partition.has_leader());
            comparison.candidates.clear();
        }

        let awaits_replica = self.commit_limit().is_some() && partition.isr.len() < partition.replicas.len();
        if partition.has_leader() && partition.elr.is_empty() && !awaits_replica {
            self.comparison = None;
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
    /// A provisional leader has appended records, and asks for its confirmation.
    Appended,
    /// The leader deletes the records below `start`, so a replica that takes over must delete them too. This also
    /// deletes uploaded records.
    Trimmed { start: i64 },
    /// See [`CleanerProgress`].
    Cleaned { clean_end: i64, is_waiting: bool },
    /// See [`crate::local_starts::LocalStart`].
    LocalStart { partition_epoch: i32, offset: i64, retained_offset: i64 },
}
