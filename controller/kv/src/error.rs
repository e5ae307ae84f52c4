//! The error type of both stores.

use std::path::Path;

/// Storage failures, by what the caller can do about them.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// A write or sync failed. The directory is poisoned: nothing may be acknowledged from it until a restart.
    #[error("{path}: {what}; the data directory takes no more writes until the broker is restarted")]
    Poisoned { path: String, what: String },
    /// No space: nothing of the refused write was kept; the same write may be tried again when there is room.
    #[error("{path}: no space left ({free} bytes free, {needed} needed); free some space or lower retention")]
    Full { path: String, free: u64, needed: u64 },
    /// Stored bytes do not match their checksum or shape.
    #[error("{path}: {what}")]
    Corrupt { path: String, what: String },
    /// Locked by another process, unwritable, or of a newer format: refused at open, nothing changed.
    #[error("{path}: {what}")]
    Refused { path: String, what: String },
    /// The log was dropped or the store closed meanwhile.
    #[error("the log is closed")]
    Closed,
}

pub fn corrupt(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Corrupt { path: path.display().to_string(), what: what.into() }
}

pub fn refused(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Refused { path: path.display().to_string(), what: what.into() }
}
