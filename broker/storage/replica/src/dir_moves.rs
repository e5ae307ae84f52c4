//! The registry of running moves between log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::{Duration, Instant};

use millrace_log::{LogDir, PartitionKey};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::partition::Partition;

/// Maximum concurrent copies between directories.
pub(crate) const MAX_COPIES: usize = 2;
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The running and queued moves.
pub(crate) struct Moves {
    pub permits: Arc<Semaphore>,
    pub running: Mutex<BTreeMap<PartitionKey, Arc<Move>>>,
    /// When a partition's last move failed.
    failed: Mutex<BTreeMap<PartitionKey, Instant>>,
}

impl Moves {
    pub fn record_failure(&self, key: PartitionKey) {
        self.failed.lock().insert(key, Instant::now());
    }

    /// The partitions that a drain passes over for now, because a damaged one fails each time.
    pub fn recently_failed(&self) -> BTreeSet<PartitionKey> {
        let mut failed = self.failed.lock();
        failed.retain(|_, at| at.elapsed() < RETRY_PAUSE);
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
