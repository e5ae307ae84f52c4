//! Why a partition is not copied.

use millrace_store::StoreError;

use crate::error::AppendError;

/// The source no longer continues the copy. Nothing is truncated, because the copy may be the only one left.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyFailure {
    #[error("the source was truncated: it no longer has the copied records before offset {end}")]
    Truncated { end: i64 },
    #[error("the source was truncated: it has other records than the copy at offset {offset}")]
    Diverged { offset: i64 },
    #[error(
        "the copy fell more than the source's delete.retention.ms ({retention_ms} ms) behind, so compaction may have \
         removed tombstones or transaction markers after offset {offset}; raise that setting at the source \
         before the next copy, or add the topic to the link's compare.keys.topics"
    )]
    MissedTombstones { offset: i64, retention_ms: i64 },
    #[error("the source deleted the records from offset {offset} before the ends of their transactions were copied")]
    MissedMarkers { offset: i64 },
}

#[derive(Debug, Clone, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Failed(#[from] CopyFailure),
    /// Nothing was appended. Another response may be intact.
    #[error("the source returned an invalid batch for offset {offset}: {cause}")]
    Invalid { offset: i64, cause: String },
    /// Some batches may have been appended.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl CopyError {
    pub(super) fn invalid(offset: i64, cause: impl ToString) -> CopyError {
        CopyError::Invalid { offset, cause: cause.to_string() }
    }
}

impl From<StoreError> for CopyError {
    fn from(error: StoreError) -> CopyError {
        CopyError::Append(millrace_log::AppendError::Storage(error).into())
    }
}
