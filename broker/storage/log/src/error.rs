//! Errors of appends and reads.

use bytes::BytesMut;
use millrace_store::StoreError;

/// A rejected record and its index in the batch (Produce v8 `record_errors`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    pub index: i32,
    pub message: &'static str,
}

/// Why an append failed. In every case nothing was written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    /// Wrong length or CRC (CORRUPT_MESSAGE).
    #[error("{0}")]
    Corrupt(&'static str),
    /// The batch is inconsistent or breaks a rule (INVALID_RECORD). Lists the offending records if they are known.
    #[error("{message}")]
    InvalidRecord { message: &'static str, records: Vec<RecordError> },
    /// Timestamps out of the topic's range, or LogAppendTime set by the client (INVALID_TIMESTAMP).
    #[error("One or more records have been rejected due to invalid timestamp")]
    InvalidTimestamp { records: Vec<RecordError> },
    /// MESSAGE_TOO_LARGE
    #[error("the record batch has {size} bytes or more; at most {limit} are allowed")]
    TooLarge { size: usize, limit: usize },
    /// The batch exceeds the decompression limit (MESSAGE_TOO_LARGE, so that the client splits it).
    #[error("the decompressed records exceed the size limit for a batch")]
    DecompressionLimitExceeded,
    /// Larger than a segment (RECORD_LIST_TOO_LARGE).
    #[error("the record batch has {size} bytes; segment.bytes is {limit}")]
    LargerThanSegment { size: usize, limit: usize },
    /// zstd in a request older than version 7, or an unknown codec (UNSUPPORTED_COMPRESSION_TYPE).
    #[error("Produce requests below version 7 may not use zstd")]
    UnsupportedCompression,
    /// Validation is too slow to run inline, so the batch is returned for [`crate::PartitionLog::check`]. Never sent to
    /// clients.
    #[error("the record batch is too expensive to validate inline")]
    NeedsBlockingValidation(BytesMut),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    #[error("producer {producer_id}: sequence number {sequence} does not follow {last}")]
    OutOfOrderSequence { producer_id: i64, sequence: i32, last: i32 },
    /// UNKNOWN_PRODUCER_ID, after which clients abort and continue with a new epoch.
    #[error("producer {producer_id}: two transactions use sequence number {sequence}; abort the transaction and retry")]
    SequenceReused { producer_id: i64, sequence: i32 },
    /// INVALID_PRODUCER_EPOCH
    #[error("producer {producer_id}: epoch {epoch} is older than {current}")]
    InvalidProducerEpoch { producer_id: i64, epoch: i16, current: i16 },
    /// INVALID_TXN_STATE
    #[error("producer {producer_id}: the record is not part of an ongoing transaction")]
    InvalidTxnState { producer_id: i64 },
    /// TRANSACTION_COORDINATOR_FENCED
    #[error("producer {producer_id}: the marker's coordinator epoch is older than {current}")]
    CoordinatorFenced { producer_id: i64, current: i32 },
    /// A replicated batch starts below the log end offset, or a conditional one expects another.
    #[error("batch at offset {base_offset} does not follow log end offset {end}")]
    UnexpectedOffset { base_offset: i64, end: i64 },
    /// KAFKA_STORAGE_ERROR: the directory is full or offline.
    #[error(transparent)]
    Storage(#[from] StoreError),
}

impl AppendError {
    pub(crate) fn invalid(message: &'static str) -> AppendError {
        AppendError::InvalidRecord { message, records: Vec::new() }
    }
}

/// Why a read or lookup failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// The offset lies outside `[log start, end]` (OFFSET_OUT_OF_RANGE).
    #[error("offset {offset} is outside of [{log_start}, {end}]")]
    OffsetOutOfRange { offset: i64, log_start: i64, end: i64 },
    #[error(transparent)]
    Storage(#[from] StoreError),
}
