//! Errors of partition operations. Each case maps to one Kafka error code.

use millrace_metadata::{ApiError, ErrorCode, NodeId};
use millrace_store::StoreError;

/// Why a partition lookup failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PartitionError {
    /// UNKNOWN_TOPIC_OR_PARTITION
    #[error("unknown topic or partition")]
    Unknown,
    /// The partition exists and has no replica on this broker (NOT_LEADER_OR_FOLLOWER).
    #[error("this broker has no replica of the partition")]
    NotLocal,
    /// Its log directory is offline (KAFKA_STORAGE_ERROR).
    #[error("the partition's log directory is offline: {0}")]
    Offline(StoreError),
}

/// Why an append failed. Nothing was written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// NOT_LEADER_OR_FOLLOWER
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// NOT_ENOUGH_REPLICAS
    #[error("the ISR has {in_sync} replicas; min.insync.replicas requires {needed}")]
    NotEnoughReplicas { in_sync: usize, needed: usize },
    /// INVALID_RECORD
    #[error("a link copies the topic, so it is read-only; write to the source, or run `millrace link promote`")]
    ReadOnly,
    #[error(transparent)]
    Log(#[from] millrace_log::AppendError),
}

/// Why an appended batch was not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// It may still be committed (REQUEST_TIMED_OUT).
    #[error("timed out waiting for the batch to be committed")]
    TimedOut,
    /// The storage failed; the batch may or may not be stored (KAFKA_STORAGE_ERROR).
    #[error("the storage failed; the batch may or may not have been written")]
    Storage,
    /// Leadership moved or the topic was deleted; the batch may or may not survive (NOT_LEADER_OR_FOLLOWER).
    #[error("this broker is no longer the leader of the partition")]
    NotLeader,
}

/// Why a read failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    /// NOT_LEADER_OR_FOLLOWER
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// FENCED_LEADER_EPOCH
    #[error("the client's leader epoch is older than {current}")]
    FencedEpoch { current: i32 },
    /// UNKNOWN_LEADER_EPOCH
    #[error("the client's leader epoch is newer than {current}")]
    UnknownEpoch { current: i32 },
    /// The leader does not know the fetching broker as a replica (UNKNOWN_LEADER_EPOCH, so that the follower retries).
    #[error("broker {id} is not a replica of the partition")]
    UnknownReplica { id: i32 },
    /// OFFSET_OUT_OF_RANGE
    #[error("offset {offset} is outside of [{log_start}, {end}]")]
    OutOfRange { offset: i64, log_start: i64, end: i64 },
    /// The new leader's high watermark has not caught up yet (OFFSET_NOT_AVAILABLE).
    #[error("the high watermark is not known yet")]
    OffsetNotAvailable,
    /// A follower asked for records that are only in the bucket (OFFSET_MOVED_TO_TIERED_STORAGE).
    #[error("the offset is only in the bucket")]
    MovedToTieredStorage,
    /// KAFKA_STORAGE_ERROR
    #[error("cannot read the bucket: {0}")]
    Remote(std::sync::Arc<str>),
    /// KAFKA_STORAGE_ERROR
    #[error(transparent)]
    Storage(#[from] StoreError),
}

impl From<millrace_log::LogError> for ReadError {
    fn from(error: millrace_log::LogError) -> ReadError {
        match error {
            millrace_log::LogError::OffsetOutOfRange { offset, log_start, end } => {
                ReadError::OutOfRange { offset, log_start, end }
            }
            millrace_log::LogError::Storage(error) => ReadError::Storage(error),
        }
    }
}

/// Why a move to another log directory was rejected.
#[derive(Debug, Clone, thiserror::Error)]
pub enum MoveError {
    /// LOG_DIR_NOT_FOUND
    #[error("no such log directory")]
    NoSuchDir,
    /// UNKNOWN_TOPIC_OR_PARTITION
    #[error("unknown topic or partition")]
    Unknown,
    /// The partition has no replica on this broker (REPLICA_NOT_AVAILABLE).
    #[error("this broker has no replica of the partition")]
    NotLocal,
    /// KAFKA_STORAGE_ERROR
    #[error(transparent)]
    Storage(#[from] StoreError),
}

/// Why records were not deleted.
#[derive(Debug, Clone, thiserror::Error)]
pub enum DeleteRecordsError {
    /// NOT_LEADER_OR_FOLLOWER
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// Above the high watermark, or negative (OFFSET_OUT_OF_RANGE).
    #[error("offset {offset} is not in [0, {high_watermark}]")]
    OutOfRange { offset: i64, high_watermark: i64 },
    /// The topic's `cleanup.policy` does not include `delete` (POLICY_VIOLATION).
    #[error("records of a topic without cleanup.policy=delete cannot be deleted")]
    NotDeletable,
    /// POLICY_VIOLATION
    #[error("a link copies the topic, so its start offset follows the source's")]
    ReadOnly,
    /// KAFKA_STORAGE_ERROR
    #[error(transparent)]
    Storage(#[from] StoreError),
}

/// Why the snapshots of a backup are not known to be a consistent cut.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CutError {
    #[error("Commits resumed before all brokers had their snapshots. Start again, or raise --max-pause-ms.")]
    PauseEnded,
    #[error("Logs were moved, truncated or trimmed during the snapshots. Start again.")]
    LogsChanged,
    #[error("Broker {broker} joined or left the cluster during the snapshots. Start again.")]
    BrokerChanged { broker: NodeId },
    #[error("The leader of {partition} changed to a replica whose snapshot may lack records. Start again.")]
    ReplicasChanged { partition: String },
    #[error(transparent)]
    Storage(#[from] StoreError),
}

impl From<CutError> for ApiError {
    fn from(error: CutError) -> ApiError {
        let code = match error {
            CutError::PauseEnded => ErrorCode::PolicyViolation,
            CutError::BrokerChanged { .. } => ErrorCode::BrokerNotAvailable,
            CutError::LogsChanged | CutError::ReplicasChanged { .. } => ErrorCode::ReplicaNotAvailable,
            CutError::Storage(_) => ErrorCode::KafkaStorageError,
        };
        ApiError::new(code, error.to_string())
    }
}
