//! Where a log is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_metadata::DirId;
use millrace_store::{Plog, PlogId};
use parking_lot::Mutex;

use crate::dir::LogDir;
use crate::producer::Producers;

/// A log's directory and storage. Changes when the log moves to another directory.
pub struct LogLocation {
    pub dir: Arc<LogDir>,
    pub plog: Arc<dyn Plog>,
    /// How often batches and their state were discarded. Changes under the partition lock, and is kept here because
    /// `PartitionLog` has no room in its allocator size class.
    pub(crate) truncations: AtomicU64,
    pub(crate) last_pass: Mutex<LastPass>,
    /// Allocated only for a log with `max.compaction.lag.ms`.
    pub(crate) dirty_scan: Mutex<Option<Box<DirtyScan>>>,
    /// Allocated only while a marker from before a restart is not replicated.
    pub(crate) transaction_scan: Mutex<Option<Box<TransactionScan>>>,
}

/// Names the batches of a log. A move, a replacement and a truncation each change it; an append does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogVersion {
    dir: DirId,
    plog: PlogId,
    truncations: u64,
}

/// The oldest timestamp of the batches between two offsets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DirtyScan {
    pub version: LogVersion,
    pub from: i64,
    pub end: i64,
    pub oldest_ms: i64,
}

/// The producers of the transactional batches between two offsets.
#[derive(Debug, Clone)]
pub(crate) struct TransactionScan {
    pub version: LogVersion,
    pub from: i64,
    pub end: i64,
    pub producers: Producers,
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
        LogLocation {
            dir,
            plog,
            truncations: AtomicU64::new(0),
            last_pass: Mutex::default(),
            dirty_scan: Mutex::default(),
            transaction_scan: Mutex::default(),
        }
    }

    pub(crate) fn version(&self) -> LogVersion {
        LogVersion { dir: self.dir.id(), plog: self.plog.id(), truncations: self.truncations() }
    }

    /// Increases with every truncation.
    pub fn truncations(&self) -> u64 {
        self.truncations.load(Ordering::Relaxed)
    }
}
