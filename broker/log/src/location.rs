//! Where a log is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_store::Plog;

use crate::dir::LogDir;

/// A log's directory and storage. Changes when the log moves to another directory.
pub struct LogLocation {
    pub dir: Arc<LogDir>,
    pub plog: Arc<dyn Plog>,
    /// How often batches and their state were discarded. Changes under the partition lock, and is kept here because
    /// `PartitionLog` has no room in its allocator size class.
    pub(crate) truncations: AtomicU64,
}

impl LogLocation {
    pub(crate) fn new(dir: Arc<LogDir>, plog: Arc<dyn Plog>) -> LogLocation {
        LogLocation { dir, plog, truncations: AtomicU64::new(0) }
    }

    /// Increases with every truncation.
    pub fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Relaxed)
    }
}
