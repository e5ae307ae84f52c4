//! [`LogStore`] on RocksDB: opens the directory, starts the threads and shuts them down.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use millrace_kv::sync_ledger::SyncLedger;
use millrace_kv::{Kv, StoreError, corrupt, refused};
use parking_lot::{Mutex, RwLock};
use rocksdb::checkpoint::Checkpoint;

use crate::api::{
    Damage, Derive, FlushPolicy, LogStore, Observer, Plog, PlogId, RetentionClass, ScrubPosition, Snapshot, StoreFiles,
    Usage,
};
use crate::core::{Core, POLL, Status};
use crate::data_file::deleter::FileDeleter;
use crate::db::damage::DamagedExtents;
use crate::db::dead_bytes::DeadBytes;
use crate::db::engine::{Access, Engine};
use crate::disk::cost::Bottleneck;
use crate::disk::directory::{self, Directory, SNAPSHOT_DIR};
use crate::disk::registration::RegistrationMark;
use crate::handle::Handle;
use crate::journal::pool::Pool;
use crate::journal::queue::{Op, Queue, Stop};
use crate::log_state::Log;
use crate::maintenance::urgency::Urgency;
use crate::maintenance::{reclaim, repair, scrub, upgrade};
use crate::options::{Expect, StoreOptions};
use crate::recovery::inspect::{DB_MARK, Inspection, inspect};
use crate::recovery::restore;
use crate::stats::{Stats, StoreStats};
use crate::user_rows::{Rows, Shared};
use crate::workers::ingester;

/// All partition logs of one data directory, in RocksDB behind a journal.
///
/// Dropping it without [`LogStore::close`] is like killing the process: queued writes that are not durable are lost.
pub struct RocksLogStore {
    core: Arc<Core>,
    running: Mutex<Option<Running>>,
    clean: bool,
    registration: RegistrationMark,
}

struct Running {
    committer: JoinHandle<()>,
    ingester: JoinHandle<()>,
    directory: Directory,
}

/// Opens or creates the log store in directory `path`. Reads the journal since the last checkpoint, so the time does
/// not grow with the data.
///
/// # Errors
/// [`StoreError::Refused`] if the directory is locked, unwritable or of a newer format; [`StoreError::Corrupt`] if
/// synced data is damaged or missing, in which case the stored data is unchanged.
pub fn open_log_store(
    path: impl AsRef<Path>,
    options: StoreOptions,
    derive: Arc<dyn Derive>,
) -> Result<Arc<RocksLogStore>, StoreError> {
    RocksLogStore::open(path.as_ref(), options, derive).map(Arc::new)
}

impl RocksLogStore {
    fn open(path: &Path, mut options: StoreOptions, derive: Arc<dyn Derive>) -> Result<Self, StoreError> {
        let path: PathBuf = path.to_owned();
        if options.expect == Expect::Intact && !path.exists() {
            return Err(corrupt(&path, "the store was used before, but this directory is missing"));
        }

        let directory = directory::claim(&path)?;
        let clean = directory.clean;
        options.adjust(options.io.space(&path).map_or(0, |(total, _)| total));

        let Inspection { ledger, mut catalogue, journal } = inspect(&path, &options)?;
        directory::prepare(&path, &directory.format)?;
        let ledger = SyncLedger::start(&path.join("db"), &path.join(DB_MARK), &ledger)?;
        let (engine, families) = Engine::open(&path.join("db"), Access::Write(ledger))?;
        let engine = Arc::new(engine);
        restore::reconcile_buckets(&engine, &mut catalogue, &families)?;
        restore::remove_uncommitted_files(&engine, &catalogue)?;
        catalogue.dead = DeadBytes::load(&engine, options.merge_after)?;

        let stats = Stats::default();
        let core = Arc::new(Core {
            logs: RwLock::new(restore::load_heads(&engine)?),
            engine: RwLock::new(Some(engine.clone())),
            derive,
            format: directory.format.clone(),
            queue: Queue::default(),
            pool: Arc::new(Pool::new(path.join("journal"), &options, directory.format.clone(), stats.tail.clone())),
            catalogue: Mutex::new(catalogue),
            truncating: Mutex::default(),
            counting: RwLock::default(),
            dirty: Mutex::default(),
            deleter: FileDeleter::default(),
            damaged: DamagedExtents::default(),
            status: Status::default(),
            stats,
            assumed_bottleneck: Mutex::new(None),
            path,
            options,
        });

        let previous_run = journal.incarnation;
        let committer = restore::journal(&core, &engine, journal)?;
        let registration = RegistrationMark::open(&core.path, previous_run, committer.incarnation)?;
        upgrade::resume(&core);
        // Appends can arrive before the ingester first measures the free space.
        core.refresh_available();

        let ingest_core = core.clone();
        let running = Running {
            committer: spawn(&core, "store-commit", move || committer.run())?,
            ingester: spawn(&core, "store-ingest", move || ingester::run(&ingest_core))?,
            directory,
        };
        Ok(RocksLogStore { core, running: Mutex::new(Some(running)), clean, registration })
    }

    pub fn registration(&self) -> &RegistrationMark {
        &self.registration
    }

    /// Whether the last run ended with [`LogStore::close`].
    pub fn was_clean(&self) -> bool {
        self.clean
    }

    /// Seals the active segment and waits until all durable data is in RocksDB. Returns [`StoreError::Full`] if it does
    /// not fit.
    pub fn roll(&self) -> Result<(), StoreError> {
        self.core.roll()
    }

    /// Replaces the measurement of the disk, so that a test gets the same files on every machine.
    #[doc(hidden)]
    pub fn assume_bottleneck(&self, bottleneck: Bottleneck) {
        *self.core.assumed_bottleneck.lock() = Some(bottleneck);
    }

    /// Reclaims now all the disk space that the ingester would reclaim over the next seconds or minutes.
    pub fn reclaim(&self) -> Result<(), StoreError> {
        let _unthrottled = self.core.pool.unthrottle();
        loop {
            let more = reclaim::step(&self.core, Urgency::Now)?;
            if !reclaim::delete_removed(&self.core) && more != Some(Duration::ZERO) {
                return Ok(());
            }
        }
    }

    /// Makes every queued write durable, but does not wait for space on a full disk.
    fn drain(&self) -> Result<(), StoreError> {
        self.core.status.check()?;
        let (done, durable) = mpsc::channel();
        self.core.queue.push(Op::Barrier(done))?;
        loop {
            match durable.recv_timeout(POLL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if self.core.pool.is_blocked() => {
                    return Err(self.core.full(self.core.options.reserve_bytes));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(StoreError::Closed),
            }
        }
    }

    #[doc(hidden)]
    pub fn flush_policy(&self) -> FlushPolicy {
        self.core.options.flush
    }

    fn stop(&self, how: Stop) -> Result<(), StoreError> {
        let Some(running) = self.running.lock().take() else {
            return Ok(());
        };

        self.core.queue.stop(how);
        if how == Stop::Abandon {
            // The committer may be waiting for a segment.
            self.core.pool.stop();
        }

        let committed = running.committer.join();
        self.core.pool.stop();
        let ingested = running.ingester.join();
        self.core.pool.wait_preallocated();

        let healthy = !self.core.status.is_poisoned() && committed.is_ok() && ingested.is_ok();
        self.core.status.fail(StoreError::Closed);
        let result = if how == Stop::Drain && healthy {
            let path = &self.core.path;
            directory::write_clean_marker(path)
                .map_err(|e| StoreError::Poisoned { path: path.display().to_string(), what: e.to_string() })
        } else {
            Ok(())
        };

        // Handles may outlive the store. They must keep neither the database nor the observers, which may own them.
        for (_, log) in self.core.logs.write().drain() {
            log.state.lock().observer = None;
        }
        self.core.engine.write().take();
        drop(running.directory);
        result
    }
}

/// Starts a store thread. A panic poisons the store, so that callers do not wait forever.
fn spawn(
    core: &Arc<Core>,
    name: &'static str,
    run: impl FnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, StoreError> {
    let watched = core.clone();
    let thread = std::thread::Builder::new().name(name.into()).spawn(move || {
        if std::panic::catch_unwind(AssertUnwindSafe(run)).is_err() {
            let path = watched.path.display().to_string();
            watched.poison(StoreError::Poisoned { path, what: format!("thread {name} panicked; see the log") });
        }
    });
    thread.map_err(|e| refused(&core.path, format!("cannot start a thread: {e}")))
}

impl Drop for RocksLogStore {
    fn drop(&mut self) {
        // Abandoning writes nothing, so it cannot fail.
        let _ = self.stop(Stop::Abandon);
    }
}

impl LogStore for RocksLogStore {
    fn open(
        &self,
        id: PlogId,
        class: RetentionClass,
        observer: Arc<dyn Observer>,
    ) -> Result<Arc<dyn Plog>, StoreError> {
        self.core.status.check()?;
        let log = self.core.logs.write().entry(id).or_insert_with(|| Arc::new(Log::new(id, class))).clone();
        log.set_class(class);
        log.state.lock().observer = Some(observer);
        Ok(Arc::new(Handle { core: self.core.clone(), log }))
    }

    fn plogs(&self) -> Result<Vec<PlogId>, StoreError> {
        self.core.engine()?;
        let mut ids: Vec<PlogId> = self.core.logs.read().keys().copied().collect();
        ids.sort_unstable();
        Ok(ids)
    }

    fn rows(&self) -> Arc<dyn Kv> {
        Arc::new(Rows(Shared(self.core.clone())))
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.core.status.check()?;
        let (done, durable) = mpsc::channel();
        self.core.queue.push(Op::Barrier(done))?;
        durable.recv().map_err(|_| StoreError::Closed)?
    }

    fn sync_unless_full(&self) -> Result<(), StoreError> {
        self.drain()
    }

    fn is_full(&self) -> bool {
        self.core.status.is_full()
    }

    fn usage(&self) -> Usage {
        let (total, free) = self.core.options.io.space(&self.core.path).unwrap_or_default();
        let buckets = self.core.catalogue().bytes().total;
        let journal = self.core.pool.disk_bytes();
        let tail_memory = self.core.stats.read().tail_bytes;
        Usage { total, free, used_by_store: buckets + journal, tail_memory }
    }

    fn stats(&self) -> StoreStats {
        // Locked first, so that the counters include everything that the catalogue shows.
        let catalogue = self.core.catalogue();
        let mut stats = self.core.stats.read();
        let (ops, bytes) = self.core.queue.depth();
        stats.queued_ops = ops as u64;
        stats.queued_bytes = bytes;
        stats.sealed_segments = self.core.pool.sealed() as u64;
        stats.full = self.core.status.is_full();
        stats.buckets = catalogue.buckets.len() as u64;

        let bytes = catalogue.bytes();
        stats.bucket_bytes = bytes.total;
        stats.bucket_live_bytes = bytes.live;
        stats.oldest_dead_byte = catalogue.dead.oldest_age();
        stats.unreadable_files = catalogue.unreadable.len() as u64;
        drop(catalogue);
        if let Ok(engine) = self.core.engine() {
            stats.engine = engine.stats();
        }
        stats
    }

    fn allow_write_once(&self) {
        self.core.pool.allow_write_once();
    }

    fn allow_places(&self) -> Result<(), StoreError> {
        upgrade::allow_places(&self.core)
    }

    fn available_bytes(&self) -> u64 {
        self.core.refresh_available()
    }

    fn temporary_file(&self) -> std::io::Result<std::fs::File> {
        tempfile::tempfile_in(self.core.path.join("ingest"))
    }

    fn files(&self) -> Option<&dyn StoreFiles> {
        Some(self)
    }

    fn close(&self) -> Result<(), StoreError> {
        if self.running.lock().is_none() {
            return Err(StoreError::Closed);
        }
        match self.drain() {
            Ok(()) => self.stop(Stop::Drain),
            Err(error) => {
                self.stop(Stop::Abandon)?;
                Err(error)
            }
        }
    }
}

impl StoreFiles for RocksLogStore {
    fn damage(&self) -> Vec<Damage> {
        let logs = self.core.logs.read();
        self.core.damaged.list(|log| logs.contains_key(&log))
    }

    fn repair(&self, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError> {
        repair::repair(&self.core, damage, copies).map(|()| self.core.damaged.remove(damage))
    }

    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<(u64, Option<ScrubPosition>), StoreError> {
        scrub::scrub(&self.core, from, max_bytes)
    }

    fn index_damage(&self) -> Option<StoreError> {
        self.core.engine().ok()?.index_damage.get().cloned()
    }

    fn snapshot(&self) -> Result<Snapshot, StoreError> {
        // With the journal ingested, RocksDB alone is a complete store.
        self.roll()?;
        let engine = self.core.engine()?;
        let path = self.core.path.join(SNAPSHOT_DIR);
        std::fs::create_dir(&path).map_err(|e| snapshot_failed(&path, &e))?;

        let snapshot = Snapshot(path.clone());
        directory::mark_snapshot(&self.core.path, &path).map_err(|e| snapshot_failed(&path, &e))?;
        self.registration.mark_snapshot(&path)?;

        // Data files and extent rows agree only between changes of the catalogue.
        let _catalogue = self.core.catalogue();
        Checkpoint::new(&engine.db)
            .and_then(|db| db.create_checkpoint(path.join("db")))
            .map_err(|e| snapshot_failed(&path, &e))?;
        Ok(snapshot)
    }
}

fn snapshot_failed(path: &Path, error: &dyn std::fmt::Display) -> StoreError {
    refused(path, format!("failed to create a snapshot: {error}"))
}
