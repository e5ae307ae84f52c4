//! Maps the errors of lower crates to Kafka error codes. Every match is exhaustive, so a new error must be mapped here.

use millrace_core::fetch_sessions::SessionError;
use millrace_log::AppendError as LogAppendError;
use millrace_metadata::error::ErrorCode;
use millrace_replica::{AppendError, CommitError, DeleteRecordsError, MoveError, PartitionError, ReadError};

/// The error returned to a producer for a batch that was not appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceError {
    pub code: ErrorCode,
    /// Set only where Kafka sets a message.
    pub message: Option<String>,
    /// The invalid records: index in the batch, and reason.
    pub records: Vec<(i32, &'static str)>,
    /// Whether the batch was validated against the partition's state. Only then does the response include the log start
    /// offset.
    pub validated: bool,
}

#[doc(hidden)]
pub use crate::compat::in_error_codes::*;

impl ProduceError {
    /// An error with only a code.
    pub fn new(code: ErrorCode) -> Self {
        Self { code, message: None, records: Vec::new(), validated: false }
    }

    fn validated(code: ErrorCode) -> Self {
        Self { validated: true, ..Self::new(code) }
    }
}

/// Rejects a write to a partition of a stream that no shard uses.
pub fn closed_partition(topic: &str, index: i32) -> ProduceError {
    let message = format!(
        "Partition {index} of stream {topic} has had no open shard since a merge; write to another partition, or split a shard to reopen it."
    );
    ProduceError { message: Some(message), ..ProduceError::new(ErrorCode::InvalidRecord) }
}

/// Maps a failed partition lookup.
pub fn lookup(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::Unknown => ErrorCode::UnknownTopicOrPartition,
        PartitionError::NotLocal => ErrorCode::NotLeaderOrFollower,
        PartitionError::Offline(_) => ErrorCode::KafkaStorageError,
    }
}

/// Maps a rejected append. No records were written.
pub fn append(error: &AppendError) -> ProduceError {
    match error {
        AppendError::NotLeader => ProduceError::new(ErrorCode::NotLeaderOrFollower),
        AppendError::NotEnoughReplicas { .. } => ProduceError::validated(ErrorCode::NotEnoughReplicas),
        AppendError::ReadOnly => {
            ProduceError { message: Some(error.to_string()), ..ProduceError::new(ErrorCode::InvalidRecord) }
        }
        AppendError::Log(error) => log_append(error),
    }
}

/// Maps a failure to find exactly one batch in the records, before the partition is accessed. Kafka sets a message only
/// if it cannot parse the batch boundaries.
pub fn invalid_batch(error: &LogAppendError) -> ProduceError {
    let mut failure = log_append(error);
    failure.validated = false;
    failure.message = (failure.code == ErrorCode::CorruptMessage).then(|| error.to_string());
    failure
}

fn log_append(error: &LogAppendError) -> ProduceError {
    match error {
        LogAppendError::Corrupt(_) => ProduceError::new(ErrorCode::CorruptMessage),
        LogAppendError::InvalidRecord { records, .. } => with_records(ErrorCode::InvalidRecord, error, records),
        LogAppendError::InvalidTimestamp { records } => with_records(ErrorCode::InvalidTimestamp, error, records),
        LogAppendError::TooLarge { .. } | LogAppendError::DecompressionLimitExceeded => {
            ProduceError::new(ErrorCode::MessageTooLarge)
        }
        LogAppendError::LargerThanSegment { .. } => ProduceError::new(ErrorCode::RecordListTooLarge),
        LogAppendError::UnsupportedCompression => ProduceError::new(ErrorCode::UnsupportedCompressionType),
        LogAppendError::OutOfOrderSequence { .. } => ProduceError::validated(ErrorCode::OutOfOrderSequenceNumber),
        LogAppendError::SequenceReused { .. } => {
            ProduceError { message: Some(error.to_string()), ..ProduceError::validated(ErrorCode::UnknownProducerId) }
        }
        LogAppendError::InvalidProducerEpoch { .. } => ProduceError::validated(ErrorCode::InvalidProducerEpoch),
        LogAppendError::InvalidTxnState { .. } => ProduceError::validated(ErrorCode::InvalidTxnState),
        LogAppendError::CoordinatorFenced { .. } => ProduceError::validated(ErrorCode::TransactionCoordinatorFenced),
        LogAppendError::UnexpectedOffset { .. } => ProduceError::new(ErrorCode::InvalidUpdateVersion),
        // Produce retries after it.
        LogAppendError::NeedsBlockingValidation(_) => ProduceError::new(ErrorCode::UnknownServerError),
        LogAppendError::Storage(_) => ProduceError::new(ErrorCode::KafkaStorageError),
    }
}

/// Kafka sets a message only if there are record errors.
fn with_records(code: ErrorCode, error: &LogAppendError, records: &[millrace_log::RecordError]) -> ProduceError {
    ProduceError {
        message: (!records.is_empty()).then(|| error.to_string()),
        records: records.iter().map(|r| (r.index, r.message)).collect(),
        ..ProduceError::validated(code)
    }
}

/// Maps an append with an unknown outcome. After any of these codes the records may have been written.
pub fn commit(error: &CommitError) -> ErrorCode {
    match error {
        CommitError::TimedOut => ErrorCode::RequestTimedOut,
        CommitError::Storage => ErrorCode::KafkaStorageError,
        CommitError::NotLeader => ErrorCode::NotLeaderOrFollower,
    }
}

/// Maps a failed read or offset lookup.
pub fn read(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::NotLeader => ErrorCode::NotLeaderOrFollower,
        ReadError::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
        ReadError::UnknownEpoch { .. } | ReadError::UnknownReplica { .. } => ErrorCode::UnknownLeaderEpoch,
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
        ReadError::MovedToTieredStorage => ErrorCode::OffsetMovedToTieredStorage,
        ReadError::Storage(_) | ReadError::Remote(_) => ErrorCode::KafkaStorageError,
    }
}

pub fn delete_records(error: &DeleteRecordsError) -> ErrorCode {
    match error {
        DeleteRecordsError::NotLeader => ErrorCode::NotLeaderOrFollower,
        DeleteRecordsError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::NotDeletable | DeleteRecordsError::ReadOnly => ErrorCode::PolicyViolation,
        DeleteRecordsError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

/// Maps a failed move of a replica to another log directory.
pub fn move_dir(error: &MoveError) -> ErrorCode {
    match error {
        MoveError::NoSuchDir => ErrorCode::LogDirNotFound,
        MoveError::Unknown => ErrorCode::UnknownTopicOrPartition,
        // Kafka keeps this code for compatibility with old clients.
        MoveError::NotLocal => ErrorCode::ReplicaNotAvailable,
        MoveError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

pub fn fetch_session(error: SessionError) -> ErrorCode {
    match error {
        SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::TopicIdMismatch => ErrorCode::FetchSessionTopicIdError,
    }
}
