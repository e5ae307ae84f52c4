//! Applies the leader's response for one partition: to the replica's log, or to a copy that replaces it.

use std::sync::Arc;

use millrace_log::EpochEnd;
use millrace_metadata::ErrorCode;
use millrace_store::StoreError;

use crate::fetch_messages::{ReplicaFetchPartition, ReplicaFetchedPartition};
use crate::follower::{FollowError, FollowerEnd, LeaderData};
use crate::partition::Partition;
use crate::recopy::Recopy;

#[derive(Clone)]
pub(crate) enum FetchMode {
    Append,
    /// The log must be copied again, unless the leader lacks committed records. A fetch beyond every log end returns
    /// the diverging epoch that shows this, and does not count as progress towards the ISR.
    Probe,
    Recopy(Arc<Recopy>),
}

/// The effect of a response on a partition.
pub(crate) enum Outcome {
    /// The fetch position is unchanged.
    Idle,
    /// The fetch position has changed, and the current log ends here.
    Moved(FollowerEnd),
    /// Retry after a backoff.
    Retry(ErrorCode),
    /// Only the bucket has the next records.
    AwaitsBucket,
}

impl FetchMode {
    /// The position to fetch, given that of the current log.
    pub fn position(&self, current: ReplicaFetchPartition) -> ReplicaFetchPartition {
        match self {
            FetchMode::Append => current,
            FetchMode::Probe => {
                let last_fetched_epoch = current.last_fetched_epoch.max(0);
                ReplicaFetchPartition { offset: i64::MAX, last_fetched_epoch, ..current }
            }
            FetchMode::Recopy(copy) => {
                let FollowerEnd { offset, epoch, .. } = copy.end();
                ReplicaFetchPartition { offset, last_fetched_epoch: epoch, log_start: copy.log_start(), ..current }
            }
        }
    }

    pub fn apply(
        &mut self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        response: ReplicaFetchedPartition,
    ) -> Result<Outcome, FollowError> {
        let ReplicaFetchedPartition {
            error, diverging, records, high_watermark, log_start, last_stable_offset, ..
        } = response;
        let data = LeaderData { records, high_watermark, log_start };

        match (self.clone(), error, diverging) {
            (FetchMode::Append, ErrorCode::None, None) => return append(partition, leader_epoch, data),
            (FetchMode::Append, ErrorCode::OffsetOutOfRange, _) if log_start > partition.log_end_offset() => {
                partition.truncate_fully_and_start_at(log_start, leader_epoch)?;
            }
            (FetchMode::Append, ErrorCode::OffsetOutOfRange, _)
                if log_start == partition.log_end_offset()
                    || partition.must_copy_history(
                        partition.shared().node_id,
                        partition.follower_start(),
                        log_start,
                    ) =>
            {
                *self = FetchMode::Probe;
            }
            (FetchMode::Append | FetchMode::Probe, ErrorCode::None, Some(leader)) => {
                if partition.misses_open_transaction(last_stable_offset)? {
                    *self = FetchMode::Probe;
                }
                self.resolve_divergence(partition, leader_epoch, leader, data)?;
            }
            (FetchMode::Recopy(copy), ErrorCode::None, None) => self.continue_copy(copy, leader_epoch, data)?,
            (_, ErrorCode::OffsetMovedToTieredStorage, _) => return Ok(Outcome::AwaitsBucket),
            // Retention has overtaken the copy.
            (FetchMode::Recopy(_), ErrorCode::None | ErrorCode::OffsetOutOfRange, _) => {
                *self = FetchMode::Probe;
                return Ok(Outcome::Retry(error));
            }
            _ => return Ok(Outcome::Retry(error)),
        }
        Ok(Outcome::Moved(partition.follower_end()?))
    }

    /// Truncates the log if the rest stays valid, and begins a copy otherwise.
    fn resolve_divergence(
        &mut self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        leader: EpochEnd,
        data: LeaderData,
    ) -> Result<(), FollowError> {
        let offset = {
            let state = partition.locked_state();
            partition.check_following(&state, leader_epoch)?;
            partition.divergence_offset(&state, leader)?
        };
        if matches!(self, FetchMode::Append) && partition.can_resume_at(offset)? {
            match partition.truncate_to_divergence(leader, data.log_start, leader_epoch) {
                // A damaged batch prevents the rebuild of the producer state.
                Err(FollowError::Storage(StoreError::Corrupt { .. })) => {}
                truncated => return truncated.map(drop),
            }
        }

        *self = FetchMode::Probe;
        let copy = Recopy::begin(partition, data.log_start, offset.min(leader.end))?;
        self.continue_copy(Arc::new(copy), leader_epoch, data)
    }

    fn continue_copy(&mut self, copy: Arc<Recopy>, leader_epoch: i32, data: LeaderData) -> Result<(), FollowError> {
        // An error deletes the copy, so that it does not keep a disk full.
        *self = FetchMode::Probe;
        let is_installed = copy.append(data, leader_epoch)?;
        *self = if is_installed { FetchMode::Append } else { FetchMode::Recopy(copy) };
        Ok(())
    }
}

fn append(partition: &Partition, leader_epoch: i32, data: LeaderData) -> Result<Outcome, FollowError> {
    let has_records = !data.records.is_empty();
    let end = partition.append_as_follower(data, leader_epoch)?;
    Ok(if has_records { Outcome::Moved(end) } else { Outcome::Idle })
}
