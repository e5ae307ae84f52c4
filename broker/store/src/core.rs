//! What the threads of one log store share.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use millrace_kv::StoreError;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::api::{Derive, PlogId};
use crate::data_file::deleter::Remains;
use crate::db::catalogue::Catalogue;
use crate::db::damage::DamagedExtents;
use crate::db::engine::Engine;
use crate::journal::pool::Pool;
use crate::journal::queue::Queue;
use crate::log_state::{Cut, Log};
use crate::options::StoreOptions;
use crate::stats::Stats;

pub(crate) struct Core {
    pub path: PathBuf,
    pub options: StoreOptions,
    pub derive: Arc<dyn Derive>,
    /// Empty once closed, so that handles which outlive the store do not keep its files.
    pub engine: RwLock<Option<Arc<Engine>>>,
    pub logs: RwLock<HashMap<PlogId, Arc<Log>>>,
    pub queue: Queue,
    pub pool: Arc<Pool>,
    /// See [`Core::catalogue`].
    pub catalogue: Mutex<Catalogue>,
    /// Logs that were cut in memory, while the journal does not have it yet. Locked after the log's state.
    pub cutting: Mutex<HashMap<PlogId, Cut>>,
    /// Logs whose rows in RocksDB lag behind their state in memory.
    pub dirty: Mutex<Vec<Arc<Log>>>,
    pub remains: Remains,
    pub damaged: DamagedExtents,
    pub status: Status,
    pub stats: Stats,
}

impl Core {
    pub(crate) fn cut_of(&self, log: PlogId) -> Option<Cut> {
        self.cutting.lock().get(&log).copied()
    }

    pub(crate) fn engine(&self) -> Result<Arc<Engine>, StoreError> {
        self.engine.read().clone().ok_or(StoreError::Closed)
    }

    /// Whoever changes rows of `meta` holds this. It may take as long as to copy a segment.
    pub(crate) fn catalogue(&self) -> MutexGuard<'_, Catalogue> {
        self.catalogue.try_lock().unwrap_or_else(|| {
            let _hurry = self.pool.hurry();
            self.catalogue.lock()
        })
    }

    pub(crate) fn mark_dirty(&self, log: &Arc<Log>, flag: &mut bool) {
        if !std::mem::replace(flag, true) {
            self.dirty.lock().push(log.clone());
        }
    }

    /// Stops everything for good after a failed write or sync; every observer hears of it.
    pub(crate) fn poison(&self, error: StoreError) {
        tracing::error!(%error, "storage failed");
        if !self.status.fail(error.clone()) {
            return;
        }
        self.queue.fail(&error);
        let logs: Vec<_> = self.logs.read().values().cloned().collect();
        for log in logs {
            let observer = log.state.lock().observer.clone();
            if let Some(observer) = observer {
                observer.failed(&error);
            }
        }
    }

    /// Free bytes of the file system; plenty if it does not say.
    pub(crate) fn free(&self) -> u64 {
        self.options.io.space(&self.path).map_or(u64::MAX, |(_, free)| free)
    }

    /// Free bytes that are not spoken for: all that was taken must find its place in RocksDB, and the reserve must stay.
    /// Appends go by what this saw last.
    pub(crate) fn room(&self) -> u64 {
        let free = self.free().saturating_sub(self.options.reserve_bytes);
        self.pool.set_ceiling(free);
        free.saturating_sub(self.stats.tail.load(Ordering::Relaxed))
    }

    /// Whether `bytes` more fit into the quarter of the reserve that ingestion may use.
    pub(crate) fn fits_reserve(&self, bytes: u64) -> bool {
        let untouchable = self.options.reserve_bytes / 4 * 3;
        untouchable + self.stats.tail.load(Ordering::Relaxed) + bytes <= self.free() && !self.pool.is_blocked()
    }

    /// Whether writers wait for space, or for the thread that gives it back.
    pub(crate) fn is_pressed(&self) -> bool {
        self.status.is_full() || self.pool.is_pressed()
    }

    /// A full disk as an error that names free bytes.
    pub(crate) fn full(&self, needed: u64) -> StoreError {
        let free = self.free();
        StoreError::Full { path: self.path.display().to_string(), free, needed }
    }
}

/// Whether the store takes writes.
#[derive(Default)]
pub(crate) struct Status {
    stopped: AtomicU8,
    full: AtomicBool,
    why: Mutex<Option<StoreError>>,
}

const RUNNING: u8 = 0;
const STOPPED: u8 = 1;

impl Status {
    /// The reason why nothing is written any more, if so.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        if self.stopped.load(Ordering::Acquire) == RUNNING {
            return Ok(());
        }
        Err(self.why.lock().clone().unwrap_or(StoreError::Closed))
    }

    /// Whether appends are refused for lack of space.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Returns whether this is news.
    pub(crate) fn set_full(&self, full: bool) -> bool {
        self.full.swap(full, Ordering::Relaxed) != full
    }

    /// Records the first reason to stop; false if there was one already.
    pub(crate) fn fail(&self, error: StoreError) -> bool {
        let mut why = self.why.lock();
        let first = why.is_none();
        why.get_or_insert(error);
        self.stopped.store(STOPPED, Ordering::Release);
        first
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        matches!(*self.why.lock(), Some(StoreError::Poisoned { .. }))
    }
}
