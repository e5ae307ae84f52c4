//! Writes transaction markers to the partitions that this broker leads (`KafkaApis.handleWriteTxnMarkersRequest`).

use std::time::Duration;

use futures::future::{BoxFuture, join_all, ready};
use futures::{FutureExt, TryFutureExt};
use millrace_log::AppendError as LogError;
use millrace_metadata::ErrorCode;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_records::Marker;
use millrace_replica::{AppendCx, AppendError, Origin, PartitionError, TxnGuard};
use millrace_transactions::{Leadership, MarkerRequest};

use crate::Broker;

/// Shorter than the sender's request timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);

/// Resolves when an appended marker is committed.
type Commit = BoxFuture<'static, Result<(), ErrorCode>>;

/// Writes a coordinator's markers, unless the request is late. Returns one code per partition, once its marker is
/// committed or has failed.
pub async fn write_attempt(
    broker: &Broker,
    marker: Marker,
    epoch_per_txn: bool,
    request: &MarkerRequest,
) -> Vec<ErrorCode> {
    let admitted = broker.coordinators.transactions.admit_markers(marker, request.attempt, || {
        let partitions = request.partitions.iter();
        partitions
            .map(|((topic, index), led)| append(broker, marker, epoch_per_txn, topic, *index, Some(*led)))
            .collect()
    });
    match admitted {
        Ok(appended) => await_commits(appended).await,
        Err(error) => vec![error; request.partitions.len()],
    }
}

/// As [`write_attempt`], for a request that names no attempt: an operator's, or one from an earlier release.
pub async fn write(
    broker: &Broker,
    marker: Marker,
    epoch_per_txn: bool,
    partitions: &[(String, i32)],
) -> Vec<ErrorCode> {
    let appended =
        partitions.iter().map(|(topic, index)| append(broker, marker, epoch_per_txn, topic, *index, None)).collect();
    await_commits(appended).await
}

async fn await_commits(appended: Vec<Result<Commit, ErrorCode>>) -> Vec<ErrorCode> {
    let mut codes = Vec::with_capacity(appended.len());
    for commit in appended {
        codes.push(async move { commit?.await }.map(|result| result.err().unwrap_or(ErrorCode::None)));
    }
    join_all(codes).await
}

fn append(
    broker: &Broker,
    marker: Marker,
    epoch_per_txn: bool,
    topic: &str,
    index: i32,
    expected: Option<Leadership>,
) -> Result<Commit, ErrorCode> {
    let partition = broker.replicas.partition(topic, index).map_err(|error| match error {
        PartitionError::Unknown => ErrorCode::UnknownTopicOrPartition,
        PartitionError::NotLocal => ErrorCode::NotLeaderOrFollower,
        PartitionError::Offline(_) => ErrorCode::KafkaStorageError,
    })?;
    let current = Leadership { topic_id: partition.topic_id(), leader_epoch: partition.leader_epoch() };
    if expected.is_some_and(|expected| expected != current) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    if topic == CONSUMER_OFFSETS {
        let commit =
            broker.coordinators.groups.write_marker(index, marker, epoch_per_txn).map_err(|error| match error {
                ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress => ErrorCode::NotLeaderOrFollower,
                error => error,
            });
        return Ok(commit.boxed());
    }

    // No transaction can add a copy's partition, so this one has added a deleted topic of the same name.
    if expected.is_some() && partition.is_leader() && partition.is_read_only() {
        return Ok(ready(Ok(())).boxed());
    }

    let now_ms = broker.clock.now_ms();
    let cx = AppendCx {
        acks: -1,
        origin: Origin::Coordinator,
        api_version: i16::MAX,
        now_ms,
        after_gap: false,
        leader_epoch: Some(current.leader_epoch),
    };
    let guard = if epoch_per_txn { TxnGuard::EpochPerTxn } else { TxnGuard::None };
    let checked = partition.check(marker.encode(now_ms), cx);
    let accepted =
        checked.and_then(|batch| partition.append_as_leader(batch.guarded(guard), cx)).map_err(
            |error| match error {
                AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
                AppendError::ReadOnly => ErrorCode::PolicyViolation,
                AppendError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
                AppendError::Log(LogError::InvalidProducerEpoch { .. }) => ErrorCode::InvalidProducerEpoch,
                AppendError::Log(LogError::CoordinatorFenced { .. }) => ErrorCode::TransactionCoordinatorFenced,
                AppendError::Log(_) => ErrorCode::KafkaStorageError,
            },
        )?;
    Ok(async move { accepted.ack.within(COMMIT_TIMEOUT).await.map_err(|_| ErrorCode::RequestTimedOut) }.boxed())
}
