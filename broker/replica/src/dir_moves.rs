//! The registry of running moves between log directories.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};

use millrace_log::{LogDir, PartitionKey};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::partition::Partition;

/// Partitions that are copied to another directory at a time.
pub(crate) const MAX_COPIES: usize = 2;

/// Copies under way.
pub(crate) struct Moves {
    pub permits: Arc<Semaphore>,
    pub running: Mutex<BTreeMap<PartitionKey, Arc<Move>>>,
}

impl Default for Moves {
    fn default() -> Moves {
        Moves { permits: Arc::new(Semaphore::new(MAX_COPIES)), running: Mutex::default() }
    }
}

pub(crate) struct Move {
    pub partition: Arc<Partition>,
    pub dir: Arc<LogDir>,
    pub cancelled: AtomicBool,
    /// End of the copy; −1 while it has not begun.
    pub end: AtomicI64,
}
