//! One log directory (`log.dirs`): its store and whether it is online.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use millrace_metadata::DirId;
use millrace_store::{Kv, LogStore, StoreError, StoreFiles, Usage};
use parking_lot::{Mutex, MutexGuard};

/// Missing directories are listed under this path.
const MISSING_ROOT: &str = "/missing";

/// A directory as found at startup.
pub struct DirSetup {
    pub path: PathBuf,
    /// Zero if unknown.
    pub id: DirId,
    /// The opened store. On error the directory is offline until a restart.
    pub store: Result<Arc<dyn LogStore>, StoreError>,
}

impl DirSetup {
    /// A directory that the metadata knows and `log.dirs` lacks. `what` tells the operator how to continue.
    pub fn missing(id: DirId, what: String) -> DirSetup {
        let path = format!("{MISSING_ROOT}/{id}");
        DirSetup { path: PathBuf::from(&path), id, store: Err(StoreError::Corrupt { path, what }) }
    }
}

/// A log directory. Once offline it stays so until the broker is restarted (KIP-112).
pub struct LogDir {
    path: PathBuf,
    id: DirId,
    store: Option<Arc<dyn LogStore>>,
    rows: Option<Arc<dyn Kv>>,
    failure: Mutex<Option<StoreError>>,
    /// Number of logs, including copies being moved here.
    partitions: AtomicUsize,
    /// An upper bound on the producers that the logs hold in memory.
    producers: AtomicUsize,
    /// A drained directory gets new logs only if no other directory can.
    drained: AtomicBool,
    /// Whether the feature level allows the rows of `append_times.rs`.
    stores_append_times: AtomicBool,
    journals_high_watermarks: AtomicBool,
    /// Held from reading the next log id until its successor is persisted.
    id_allocation: Mutex<()>,
    checkpointing: Mutex<()>,
}

impl LogDir {
    pub(crate) fn new(setup: DirSetup) -> LogDir {
        let (store, failure) = match setup.store {
            Ok(store) => (Some(store), None),
            Err(error) => (None, Some(error)),
        };
        let rows = store.as_ref().map(|s| s.rows());
        let failure = Mutex::new(failure);

        LogDir {
            path: setup.path,
            id: setup.id,
            store,
            rows,
            failure,
            partitions: AtomicUsize::new(0),
            producers: AtomicUsize::new(0),
            drained: AtomicBool::new(false),
            stores_append_times: AtomicBool::new(false),
            journals_high_watermarks: AtomicBool::new(false),
            id_allocation: Mutex::default(),
            checkpointing: Mutex::default(),
        }
    }

    pub fn path(&self) -> &PathBuf {
        &self.path
    }

    pub fn id(&self) -> DirId {
        self.id
    }

    /// Lets logs store when batches without timestamps were appended. Until then, those batches do not age.
    pub fn set_stores_append_times(&self, allowed: bool) {
        self.stores_append_times.store(allowed, Ordering::Relaxed);
    }

    pub(crate) fn stores_append_times(&self) -> bool {
        self.stores_append_times.load(Ordering::Relaxed)
    }

    /// Allows high watermarks in the journal. Set from the cluster's feature level.
    pub fn set_journals_high_watermarks(&self, allowed: bool) {
        self.journals_high_watermarks.store(allowed, Ordering::Relaxed);
    }

    pub(crate) fn journals_high_watermarks(&self) -> bool {
        self.journals_high_watermarks.load(Ordering::Relaxed)
    }

    /// Keeps a checkpoint from storing the high watermark from before a truncation. Lock it before a partition's state.
    pub fn checkpointing(&self) -> &Mutex<()> {
        &self.checkpointing
    }

    /// Why the directory is offline.
    pub fn failure(&self) -> Option<StoreError> {
        self.failure.lock().clone()
    }

    pub fn is_offline(&self) -> bool {
        self.failure.lock().is_some()
    }

    /// See [`DirSetup::missing`].
    pub fn is_missing(&self) -> bool {
        self.store.is_none() && self.path.starts_with(MISSING_ROOT)
    }

    /// Takes the directory offline; true if it was online before.
    pub fn fail(&self, error: &StoreError) -> bool {
        let mut failure = self.failure.lock();
        let first = failure.is_none();
        failure.get_or_insert_with(|| error.clone());
        drop(failure);
        if first {
            tracing::error!(dir = %self.path.display(), %error, "the log directory is offline");
        }
        first
    }

    pub fn store(&self) -> Result<&Arc<dyn LogStore>, StoreError> {
        match (&self.store, self.failure.lock().as_ref()) {
            (_, Some(failure)) => Err(failure.clone()),
            (Some(store), None) => Ok(store),
            (None, None) => Err(StoreError::Closed),
        }
    }

    /// The store, even if the directory has failed, so that shutdown can close it.
    pub(crate) fn opened_store(&self) -> Option<&Arc<dyn LogStore>> {
        self.store.as_ref()
    }

    /// File operations; available even after the store has failed.
    pub fn files(&self) -> Option<&dyn StoreFiles> {
        self.store.as_ref()?.files()
    }

    /// The directory's key-value rows, see [`crate::rows`].
    pub fn rows(&self) -> Result<Arc<dyn Kv>, StoreError> {
        self.store()?;
        self.rows.clone().ok_or(StoreError::Closed)
    }

    /// The lock that serializes log id allocation.
    pub(crate) fn lock_id_allocation(&self) -> MutexGuard<'_, ()> {
        self.id_allocation.lock()
    }

    /// Disk usage of the file system and of the store.
    pub fn usage(&self) -> Result<Usage, StoreError> {
        Ok(self.store()?.usage())
    }

    /// Whether new logs avoid this directory.
    pub fn is_drained(&self) -> bool {
        self.drained.load(Ordering::Relaxed)
    }

    pub fn set_drained(&self, drained: bool) {
        self.drained.store(drained, Ordering::Relaxed);
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.load(Ordering::Relaxed)
    }

    /// An upper bound on the producers that the logs hold in memory. Only an eviction lowers it.
    pub fn producer_count(&self) -> usize {
        self.producers.load(Ordering::Relaxed)
    }

    pub(crate) fn add_producers(&self, added: usize) {
        if added > 0 {
            self.producers.fetch_add(added, Ordering::Relaxed);
        }
    }

    pub(crate) fn reset_producer_count(&self) {
        self.producers.store(0, Ordering::Relaxed);
    }

    pub(crate) fn add_logs(&self, added: usize) {
        self.partitions.fetch_add(added, Ordering::Relaxed);
    }

    pub(crate) fn remove_log(&self) {
        self.partitions.fetch_sub(1, Ordering::Relaxed);
    }
}

impl std::fmt::Debug for LogDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogDir").field("path", &self.path).field("id", &self.id).finish_non_exhaustive()
    }
}
