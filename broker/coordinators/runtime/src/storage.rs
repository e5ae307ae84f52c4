//! The runtime's interface to the partitions of an internal topic.

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use millrace_metadata::ErrorCode;

/// The partitions of one internal topic on this broker. Appends to a partition take effect in call order.
pub trait CoordinatorLog: Send + Sync + 'static {
    /// Appends one record batch (format 2, offsets from 0) if this broker has led the partition continuously since
    /// `epoch`. It fails if the broker lost leadership in between, even if it leads again.
    ///
    /// The batch gets its position in the log before this call returns. The future resolves to its base offset once it
    /// is committed. If nothing was written, the future is ready at once.
    fn append(&self, partition: i32, epoch: i32, batch: BytesMut) -> BoxFuture<'static, Result<i64, LogError>>;

    /// Whether the ISR currently satisfies `min.insync.replicas`.
    fn has_min_isr(&self, partition: i32) -> bool;

    /// Resolves when the high watermark reaches `offset`. Records that a new leader finds above it can still be lost.
    fn committed(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<(), LogError>>;

    /// Reads whole batches from `offset`; the first may start earlier. Returns at least one below the log end offset.
    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<Vec<Bytes>, LogError>>;

    fn bounds(&self, partition: i32) -> Result<Bounds, LogError>;

    /// The records of lower leader epochs are from before a rollback of the cluster.
    fn history_start(&self, _partition: i32) -> Result<i32, LogError> {
        Ok(i32::MIN)
    }
}

/// The log start offset, log end offset and size of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    pub start_offset: i64,
    /// The offset of the next record.
    pub end_offset: i64,
    pub bytes: u64,
}

/// A failed operation on the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// Nothing was written.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// Nothing was written.
    #[error("the ISR is smaller than min.insync.replicas")]
    NotEnoughReplicas,
    /// Nothing was written.
    #[error("the batch is larger than the topic accepts")]
    TooLarge,
    /// The batch may have been written.
    #[error("the outcome of the log operation is unknown: {0}")]
    Unknown(String),
    /// The batch may have been written, and the storage is offline.
    #[error("storage failure: {0}")]
    Storage(String),
}

impl LogError {
    /// The error for the client (`CoordinatorOperationExceptionHelper.java`). It makes the client rediscover the
    /// coordinator, except for an oversized batch, which no retry can fix.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            LogError::NotLeader | LogError::Storage(_) => ErrorCode::NotCoordinator,
            LogError::NotEnoughReplicas | LogError::Unknown(_) => ErrorCode::CoordinatorNotAvailable,
            LogError::TooLarge => ErrorCode::UnknownServerError,
        }
    }
}
