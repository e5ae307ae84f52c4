//! A coordinator's log, backed by the local partitions of its internal topic.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use millrace_coordinator::{Bounds, CoordinatorLog, LogError};
use millrace_groups::OFFSETS_TOPIC;
use millrace_replica::{
    Accepted, AppendCx, AppendError, CommitError, FetchSpec, Isolation, Origin, Partition, PartitionError, ReadError,
    Reader, ReplicaManager,
};

use crate::clock::Clock;

/// After this timeout the outcome of an append is unknown and the coordinator reloads its state. An unresponsive
/// follower leaves the ISR sooner.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Size of one read while a partition loads.
const READ_BYTES: usize = 1 << 20;
/// Skips leader epoch validation.
const ANY_EPOCH: i32 = -1;

/// Reads and writes one internal topic.
pub struct InternalLog {
    topic: &'static str,
    replicas: Arc<ReplicaManager>,
    clock: Clock,
}

impl InternalLog {
    /// The log of `__consumer_offsets`.
    pub fn new(replicas: Arc<ReplicaManager>, clock: Clock) -> Self {
        Self::of(OFFSETS_TOPIC, replicas, clock)
    }

    pub fn of(topic: &'static str, replicas: Arc<ReplicaManager>, clock: Clock) -> Self {
        Self { topic, replicas, clock }
    }

    fn partition(&self, index: i32) -> Result<Arc<Partition>, LogError> {
        self.replicas.partition(self.topic, index).map_err(|error| match error {
            PartitionError::Unknown | PartitionError::NotLocal => LogError::NotLeader,
            PartitionError::Offline(error) => LogError::Storage(error.to_string()),
        })
    }
}

impl CoordinatorLog for InternalLog {
    fn append(&self, partition: i32, led_since: i32, batch: BytesMut) -> BoxFuture<'static, Result<i64, LogError>> {
        let origin = Origin::Coordinator;
        let api_version = i16::MAX;
        let now_ms = self.clock.now_ms();
        let cx = AppendCx { acks: -1, origin, api_version, now_ms, after_gap: false, leader_epoch: None };
        let accepted = self
            .partition(partition)
            .and_then(|p| p.append_at(Some(led_since), batch, cx).map_err(|error| append_error(&error)));
        async move {
            let Accepted { appended, ack } = accepted?;
            ack.within(COMMIT_TIMEOUT).await.map(|()| appended.base_offset).map_err(commit_error)
        }
        .boxed()
    }

    fn has_min_isr(&self, partition: i32) -> bool {
        // On a follower, the append itself fails with `NotLeader`.
        self.partition(partition).is_ok_and(|partition| !partition.is_leader() || partition.has_min_isr())
    }

    fn committed(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<(), LogError>> {
        let committed = self.partition(partition).map(|p| p.committed(offset - 1, COMMIT_TIMEOUT));
        async move { committed?.await.map_err(commit_error) }.boxed()
    }

    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<Vec<Bytes>, LogError>> {
        let partition = match self.partition(partition) {
            Ok(partition) => partition,
            Err(error) => return ready(Err(error)).boxed(),
        };

        let spec = FetchSpec {
            reader: Reader::Consumer,
            offset,
            max_bytes: READ_BYTES,
            at_least_one: true,
            isolation: Isolation::LogEnd,
            current_leader_epoch: ANY_EPOCH,
            last_fetched_epoch: ANY_EPOCH,
        };

        async move { Ok(partition.read(spec).await.map_err(|error| read_error(&error))?.batches) }.boxed()
    }

    fn bounds(&self, partition: i32) -> Result<Bounds, LogError> {
        let partition = self.partition(partition)?;
        if !partition.is_leader() {
            return Err(LogError::NotLeader);
        }
        Ok(Bounds {
            start_offset: partition.log_start_offset(),
            end_offset: partition.log_end_offset(),
            bytes: partition.size_bytes(),
        })
    }

    fn history_start(&self, partition: i32) -> Result<i32, LogError> {
        Ok(self.partition(partition)?.history_start())
    }
}

fn append_error(error: &AppendError) -> LogError {
    match error {
        AppendError::NotLeader => LogError::NotLeader,
        AppendError::NotEnoughReplicas { .. } => LogError::NotEnoughReplicas,
        AppendError::ReadOnly | AppendError::Log(_) => LogError::Storage(error.to_string()),
    }
}

fn commit_error(error: CommitError) -> LogError {
    match error {
        CommitError::TimedOut => LogError::Unknown(error.to_string()),
        CommitError::Storage => LogError::Storage(error.to_string()),
        CommitError::NotLeader => LogError::NotLeader,
    }
}

fn read_error(error: &ReadError) -> LogError {
    match error {
        ReadError::NotLeader
        | ReadError::FencedEpoch { .. }
        | ReadError::UnknownEpoch { .. }
        | ReadError::UnknownReplica { .. } => LogError::NotLeader,
        ReadError::OutOfRange { .. }
        | ReadError::OffsetNotAvailable
        | ReadError::MovedToTieredStorage
        | ReadError::Remote(_) => LogError::Unknown(error.to_string()),
        ReadError::Storage(error) => LogError::Storage(error.to_string()),
    }
}
