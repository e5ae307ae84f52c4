//! The registry of running moves between log directories.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};

use millrace_log::{LogDir, PartitionKey};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::partition::Partition;

/// Maximum concurrent copies between directories.
pub(crate) const MAX_COPIES: usize = 2;

/// The running and queued moves.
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
    /// Log end offset of the copy; −1 until it starts.
    pub end: AtomicI64,
}
