//! The error type of both stores.

use std::path::Path;

/// Storage errors, grouped by what the caller can do about them.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// A write or sync failed, and may or may not be on disk. Nothing may be acknowledged from this directory until a
    /// restart.
    #[error("{path}: {what}; the data directory rejects writes until the broker is restarted")]
    Poisoned { path: String, what: String },
    /// The disk is full. Nothing was written, and the write can be retried once there is space.
    #[error("{path}: no space left ({free} bytes free, {needed} needed); free some space or lower retention")]
    Full { path: String, free: u64, needed: u64 },
    /// Stored data is missing, malformed or fails its checksum.
    #[error("{path}: {what}")]
    Corrupt { path: String, what: String },
    /// The directory is locked, unwritable or of a newer format. The open changed nothing. For a read, the process
    /// lacks descriptors or memory.
    #[error("{path}: {what}")]
    Refused { path: String, what: String },
    /// The log was deleted or the store closed.
    #[error("the log is closed")]
    Closed,
}

pub fn corrupt(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Corrupt { path: path.display().to_string(), what: what.into() }
}

pub fn refused(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Refused { path: path.display().to_string(), what: what.into() }
}
