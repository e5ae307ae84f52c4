//! Writes transaction markers to the partitions that this broker leads (`KafkaApis.handleWriteTxnMarkersRequest`).

use std::time::Duration;

use futures::future::join_all;
use millrace_log::AppendError as LogError;
use millrace_metadata::ErrorCode;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_records::Marker;
use millrace_replica::{AppendCx, AppendError, Origin, PartitionError, TxnGuard};

use crate::Broker;

/// Shorter than the sender's request timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);

/// Returns one code per partition, once its marker is committed or has failed.
pub async fn write(
    broker: &Broker,
    marker: Marker,
    epoch_per_txn: bool,
    partitions: &[(String, i32)],
) -> Vec<ErrorCode> {
    let written =
        join_all(partitions.iter().map(|(topic, index)| write_one(broker, marker, epoch_per_txn, topic, *index)));
    written.await.into_iter().map(|result| result.err().unwrap_or(ErrorCode::None)).collect()
}

async fn write_one(
    broker: &Broker,
    marker: Marker,
    epoch_per_txn: bool,
    topic: &str,
    index: i32,
) -> Result<(), ErrorCode> {
    let partition = broker.replicas.partition(topic, index).map_err(|error| match error {
        PartitionError::Unknown => ErrorCode::UnknownTopicOrPartition,
        PartitionError::NotLocal => ErrorCode::NotLeaderOrFollower,
        PartitionError::Offline(_) => ErrorCode::KafkaStorageError,
    })?;
    if topic == CONSUMER_OFFSETS {
        return broker.groups.write_marker(index, marker, epoch_per_txn).await.map_err(|error| match error {
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {
                ErrorCode::NotLeaderOrFollower
            }
            error => error,
        });
    }
    let now_ms = broker.clock.now_ms();
    let cx = AppendCx {
        acks: -1,
        origin: Origin::Coordinator,
        api_version: i16::MAX,
        now_ms,
        after_gap: false,
        leader_epoch: None,
    };
    let guard = if epoch_per_txn { TxnGuard::EpochPerTxn } else { TxnGuard::None };
    let checked = partition.check(marker.encode(now_ms), cx);
    let accepted =
        checked.and_then(|batch| partition.append_as_leader(batch.guarded(guard), cx)).map_err(
            |error| match error {
                AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
                AppendError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
                AppendError::Log(LogError::InvalidProducerEpoch { .. }) => ErrorCode::InvalidProducerEpoch,
                AppendError::Log(LogError::CoordinatorFenced { .. }) => ErrorCode::TransactionCoordinatorFenced,
                AppendError::Log(_) => ErrorCode::KafkaStorageError,
            },
        )?;
    accepted.ack.within(COMMIT_TIMEOUT).await.map_err(|_| ErrorCode::RequestTimedOut)
}
