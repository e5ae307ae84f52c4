//! Where a log is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_store::Plog;
use parking_lot::Mutex;

use crate::dir::LogDir;

/// A log's directory and storage. Changes when the log moves to another directory.
pub struct LogLocation {
    pub dir: Arc<LogDir>,
    pub plog: Arc<dyn Plog>,
    /// How often batches and their state were discarded. Changes under the partition lock, and is kept here because
    /// `PartitionLog` has no room in its allocator size class.
    pub(crate) truncations: AtomicU64,
    pub(crate) last_pass: Mutex<LastPass>,
}

/// The cleaner's last pass since the log was opened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LastPass {
    pub expiry_offset: i64,
    pub at_ms: i64,
}

impl LastPass {
    /// Whether it may have kept a tombstone below `expiry_offset` that has expired at `horizon_ms`.
    pub(crate) fn precedes(self, expiry_offset: i64, horizon_ms: i64) -> bool {
        self.expiry_offset < expiry_offset || self.at_ms < horizon_ms
    }
}

impl LogLocation {
    pub(crate) fn new(dir: Arc<LogDir>, plog: Arc<dyn Plog>) -> LogLocation {
        LogLocation { dir, plog, truncations: AtomicU64::new(0), last_pass: Mutex::default() }
    }

    /// Increases with every truncation.
    pub fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Relaxed)
    }
}
