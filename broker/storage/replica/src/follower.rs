//! Follower operations: appends the leader's batches and truncates a diverging suffix (KIP-101, KIP-279;
//! `ReplicaFetcherThread.scala`, `AbstractFetcherThread.scala`).

use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{AppendError, EpochEnd, FollowerAppended, Origin};
use millrace_metadata::names::is_internal;
use millrace_store::StoreError;

use crate::conflicts::Side;
use crate::high_watermark::{LogObserver, Role};
use crate::partition::Partition;
use crate::state::PartitionState;

/// Where a follower's log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerEnd {
    /// One past the last appended offset, durable or not.
    pub offset: i64,
    /// Leader epoch of the last batch, −1 if there never was one.
    pub epoch: i32,
    /// Bytes that were appended.
    pub bytes: usize,
}

/// A leader's fetch response for one partition.
#[derive(Debug, Clone)]
pub struct LeaderData {
    /// Consecutive whole batches. They are not copied, so this buffer lives as long as any of them is in memory.
    pub records: Bytes,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The leader's log start offset.
    pub log_start: i64,
}

/// Why a follower could not apply a fetch response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FollowError {
    /// The replica is no longer a follower at this leader epoch, so the response is stale.
    #[error("the replica is no longer a follower at this leader epoch")]
    Stale,
    /// The leader lacks committed records although no election was unclean. Nothing was truncated.
    #[error("the leader lacks committed offsets {from} to {to}")]
    LeaderLacksCommitted { from: i64, to: i64 },
    /// This batch was not written.
    #[error(transparent)]
    Append(AppendError),
    #[error(transparent)]
    Storage(#[from] StoreError),
}

impl Partition {
    /// Fails unless another broker leads at `epoch`.
    pub(crate) fn check_following(&self, state: &PartitionState, epoch: i32) -> Result<(), FollowError> {
        if let Some(error) = self.progress().failure() {
            return Err(FollowError::Storage(error));
        }
        if state.leader_epoch == epoch && self.progress().role() == Role::Following {
            Ok(())
        } else {
            Err(FollowError::Stale)
        }
    }

    /// This replica's log end offset and last epoch; may block on disk to load the state.
    pub fn follower_end(&self) -> Result<FollowerEnd, StoreError> {
        let (offset, epoch) = self.log().end_and_last_epoch()?;
        Ok(FollowerEnd { offset, epoch, bytes: 0 })
    }

    /// Appends the batches from the leader of `leader_epoch` without copying them, and adopts its high watermark and
    /// log start offset. Returns before they are durable. Batches before an invalid one are kept.
    pub fn append_as_follower(&self, data: LeaderData, leader_epoch: i32) -> Result<FollowerEnd, FollowError> {
        let state = self.locked_state();
        self.check_following(&state, leader_epoch)?;
        let mut end = FollowerEnd { offset: self.log().end(), epoch: -1, bytes: 0 };
        let mut stopped = None;

        // Before the batches, so that one journal group has both.
        self.log().journal_high_watermark(data.high_watermark);
        if !data.records.is_empty() {
            let origin = self.origin();
            let mut appended = match self.log().replicate(data.records.clone(), leader_epoch, origin) {
                Ok(appended) => appended,
                Err(error) => {
                    // After a truncation, loading the state needs space, which this deletion may free.
                    self.log().follow_log_start(data.log_start)?;
                    return Err(error.into());
                }
            };
            if let Some(base) = self.straddling_batch_base(&appended) {
                self.recreate(base)?;
                appended = self.log().replicate(data.records, leader_epoch, origin)?;
                // This replica has already confirmed the higher log start offset.
                self.log().follow_log_start(data.log_start)?;
                self.log_dir().store()?.sync_unless_full()?;
            }
            if appended.bytes > 0 {
                self.progress().appended(appended.end, appended.bytes as u64);
            }
            end = FollowerEnd { offset: appended.end, epoch: appended.epoch, bytes: appended.bytes };
            stopped = appended.stopped;

            // Also forgets the transactions that have become stable.
            self.last_stable_offset();
        }

        self.progress().follow_high_watermark(data.high_watermark, end.offset);
        // `truncate_fully_and_start_at` handles one beyond the log end offset.
        self.log().follow_log_start(data.log_start)?;
        match stopped {
            Some(error) => Err(FollowError::Append(error)),
            None => Ok(end),
        }
    }

    /// Who writes this partition's batches.
    pub(crate) fn origin(&self) -> Origin {
        if is_internal(self.topic()) { Origin::Coordinator } else { Origin::Client }
    }

    /// The base offset of a batch that was rejected because this empty log starts inside it, as the leader's log does
    /// (`Partition.appendRecordsToFollowerOrFutureReplica`).
    fn straddling_batch_base(&self, appended: &FollowerAppended) -> Option<i64> {
        match appended.stopped {
            Some(AppendError::UnexpectedOffset { base_offset, end })
                if appended.bytes == 0 && base_offset < end && self.local_start_offset() == end =>
            {
                Some(base_offset)
            }
            _ => None,
        }
    }

    /// Replaces the log with an empty one that starts at `at`.
    fn recreate(&self, at: i64) -> Result<(), StoreError> {
        debug_assert!(!self.is_leader(), "only a follower discards its log");
        let observer = LogObserver::new(self.progress().clone(), self.log_dir(), false);
        self.shared().logs.recreate(self.key(), self.log(), at, observer.clone())?;
        self.after_replacement(observer, at)
    }

    /// Discards the log and continues at `offset`, beyond its end. Its producers and transactions must go in the same step:
    /// a transaction whose marker is skipped would stay open for ever.
    pub(crate) fn skip_to(&self, offset: i64) -> Result<(), StoreError> {
        // This frees the space that a new log needs on a full disk.
        self.log().set_log_start(self.log().end())?;
        self.recreate(offset)
    }

    /// Tracks a new log, whose records from offset `from` on may differ from the old one's.
    pub(crate) fn after_replacement(&self, observer: Arc<LogObserver>, from: i64) -> Result<(), StoreError> {
        self.set_observer(observer);
        // After this sync the committer reports nothing more about the old log.
        self.log_dir().store()?.sync()?;
        self.progress().truncated(from);
        self.progress().durable(self.log().bounds().durable_end);
        Ok(())
    }

    /// Truncates the suffix that diverges from the leader of `leader_epoch`. `leader` is the end of the last fetched
    /// epoch on the leader, and `leader_start` its log start offset. Blocks on disk. Returns the next fetch position,
    /// for which the leader may report an earlier divergence.
    pub fn truncate_to_divergence(
        &self,
        leader: EpochEnd,
        leader_start: i64,
        leader_epoch: i32,
    ) -> Result<FollowerEnd, FollowError> {
        let dir = self.log_dir();
        let _no_checkpoint = dir.checkpointing().lock();
        let state = self.locked_state();
        self.check_following(&state, leader_epoch)?;
        let to = self.divergence_offset(&state, leader)?;

        let log_start = self.local_start_offset();
        let end = self.log().end();
        let topic = self.topic();
        let partition = self.index();
        let high_watermark = self.high_watermark();
        if to < high_watermark {
            tracing::warn!(%topic, partition, to, high_watermark, "truncating committed records after an unclean election");
        } else if to < end {
            tracing::info!(%topic, partition, from = end, to, leader_epoch, "truncating records that diverge from the leader");
        }
        if to < log_start {
            // No batch remains. Resuming at `to` would skip the leader's earlier records.
            self.recreate(leader_start.clamp(0, to))?;
        } else {
            // The log may be shorter even after an error.
            let truncated = self.log().truncate(to);
            self.after_truncation();
            truncated?;
        }
        Ok(self.follower_end()?)
    }

    /// The offset from which this log is known to differ from the leader's. Fails if the leader lacks committed records.
    pub(crate) fn divergence_offset(&self, state: &PartitionState, leader: EpochEnd) -> Result<i64, FollowError> {
        let end = self.log().end();
        let to = match self.log().end_offset_for_epoch(leader.epoch)? {
            EpochEnd::UNKNOWN => leader.end.min(end),
            local if local.epoch == leader.epoch => local.end.min(leader.end).min(end),
            local => local.end.min(end),
        };

        let high_watermark = self.high_watermark();
        if high_watermark > to.max(self.log_start_offset())
            && self.log().epoch_of(high_watermark - 1)? >= state.unclean_epoch
        {
            self.shared().conflicts.record(self.key(), state.leader_epoch, Side::Follower, to..end);
            return Err(FollowError::LeaderLacksCommitted { from: to, to: high_watermark - 1 });
        }
        Ok(to)
    }

    /// Discards the log and resumes at `log_start`, if the log of the leader of `leader_epoch` starts beyond its end.
    pub fn truncate_fully_and_start_at(&self, log_start: i64, leader_epoch: i32) -> Result<FollowerEnd, FollowError> {
        let dir = self.log_dir();
        let _no_checkpoint = dir.checkpointing().lock();
        let state = self.locked_state();
        self.check_following(&state, leader_epoch)?;
        if log_start > self.log().end() {
            let topic = self.topic();
            let partition = self.index();
            tracing::info!(%topic, partition, end = self.log().end(), log_start, "discarding the log to resume at the leader's log start offset");
            self.skip_to(log_start)?;
            self.log().follow_log_start(log_start)?;
        }
        Ok(self.follower_end()?)
    }

    /// Handles a follower, whose last batch has `last_epoch`, that refuses to truncate below `high_watermark`. If this
    /// leader does lack those records, it records a [`crate::Conflict`] and should resign.
    pub fn follower_has_committed(&self, leader_epoch: i32, last_epoch: i32, high_watermark: i64) {
        let state = self.locked_state();
        if !self.is_leader() || state.leader_epoch != leader_epoch || last_epoch < state.unclean_epoch {
            return;
        }
        let Some(local) = self.log().try_end_offset_for_epoch(leader_epoch, last_epoch) else { return };
        // Once this leader has committed other records at those offsets, only the operator can choose a history.
        if local.end < high_watermark && self.progress().stop_commits_by(local.end) {
            self.shared().conflicts.record(self.key(), leader_epoch, Side::Leader, local.end..high_watermark);
        }
    }

    pub(crate) fn after_truncation(&self) {
        let bounds = self.log().bounds();
        self.progress().truncated(bounds.end);
        self.progress().durable(bounds.durable_end);
    }
}
