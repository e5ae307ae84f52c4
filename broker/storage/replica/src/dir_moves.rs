//! The registry of running moves between log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};

use millrace_log::{LogDir, PartitionKey};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::partition::Partition;

/// Maximum concurrent copies between directories.
pub(crate) const MAX_COPIES: usize = 2;
/// The rounds of a drain that pass over a damaged partition, whose move fails each time.
const SKIPPED_ROUNDS: u32 = 60;

/// The running and queued moves.
pub(crate) struct Moves {
    pub permits: Arc<Semaphore>,
    pub running: Mutex<BTreeMap<PartitionKey, Arc<Move>>>,
    /// The rounds that are left to skip.
    failed: Mutex<BTreeMap<PartitionKey, u32>>,
}

impl Moves {
    pub fn record_failure(&self, key: PartitionKey) {
        self.failed.lock().insert(key, SKIPPED_ROUNDS);
    }

    /// Counts a round of a drain, and returns the partitions that it passes over.
    pub fn begin_round(&self) -> BTreeSet<PartitionKey> {
        let mut failed = self.failed.lock();
        failed.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        failed.keys().copied().collect()
    }
}

impl Default for Moves {
    fn default() -> Moves {
        Moves { permits: Arc::new(Semaphore::new(MAX_COPIES)), running: Mutex::default(), failed: Mutex::default() }
    }
}

pub(crate) struct Move {
    pub partition: Arc<Partition>,
    pub dir: Arc<LogDir>,
    pub cancelled: AtomicBool,
    /// Log end offset of the copy; −1 until it starts.
    pub end: AtomicI64,
}
