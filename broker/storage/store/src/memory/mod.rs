//! An in-memory log store for tests, with the same rules as the real one, simulated crashes and fault injection. A
//! [`MemoryDisk`] outlives the [`MemoryStore`]s opened on it, as a directory outlives a process.

mod log;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use millrace_kv::{Kv, KvBatch, KvOp, MemoryKv, StoreError};
use parking_lot::{Condvar, Mutex};

use self::log::{Effect, Image, MemoryPlog, Op};
use crate::api::{Derive, LogStore, Observer, Plog, PlogId, RetentionClass, Usage};
use crate::stats::StoreStats;

/// What survives a crash: the logs as of the last ingestion, the synced journal since, and the rows.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<Disk>>,
    rows: MemoryKv,
}

#[derive(Clone, Default)]
struct Disk {
    logs: BTreeMap<PlogId, Image>,
    journal: Vec<(PlogId, Op)>,
    locked: bool,
    clean: bool,
}

impl MemoryDisk {
    pub fn new() -> Self {
        Self::default()
    }

    /// An independent disk with this one's synced logs and all its rows, like a snapshot of a volume that is in use.
    pub fn copy(&self) -> Result<MemoryDisk, StoreError> {
        let disk = self.state.lock();
        let mut rows = KvBatch::default();
        self.rows.scan(&[], &[u8::MAX], &mut |key, value| {
            rows.ops.push(KvOp::Put(key.to_vec(), value.to_vec()));
            true
        })?;

        let copy = MemoryDisk::new();
        copy.rows.write(rows, true)?;
        *copy.state.lock() = Disk { locked: false, ..disk.clone() };
        Ok(copy)
    }

    /// Whether the last store on this disk was closed cleanly.
    #[doc(hidden)]
    pub fn is_clean(&self) -> bool {
        self.state.lock().clean
    }
}

/// A [`LogStore`] in memory. Clones share the store.
#[derive(Clone)]
pub struct MemoryStore {
    shared: Arc<Shared>,
    /// `None` if the store commits manually.
    committer: Option<Arc<Committer>>,
}

struct Committer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for Committer {
    fn drop(&mut self) {
        self.shared.state.lock().stopped.get_or_insert(StoreError::Closed);
        self.shared.wake.notify_all();
        if let Some(thread) = self.thread.lock().take()
            && thread.thread().id() != std::thread::current().id()
        {
            // The thread has already reported an observer's panic.
            let _ = thread.join();
        }
        self.shared.disk.state.lock().locked = false;
    }
}

struct Shared {
    disk: MemoryDisk,
    derive: Arc<dyn Derive>,
    state: Mutex<State>,
    wake: Condvar,
    /// Held during a commit, so that observers are notified in order although `state` is unlocked.
    committing: Mutex<()>,
    paused: AtomicBool,
}

#[derive(Default)]
struct State {
    logs: BTreeMap<PlogId, Image>,
    observers: BTreeMap<PlogId, Arc<dyn Observer>>,
    /// Queued, not yet durable.
    queue: Vec<(PlogId, Op)>,
    /// These enter `queue` before the next change.
    deferred: Vec<(PlogId, Op)>,
    /// The error that stopped the store.
    stopped: Option<StoreError>,
    full: bool,
    /// The disk size that `usage` reports; 1 TiB if unset.
    disk_bytes: Option<u64>,
    fail_next_sync: bool,
}

impl State {
    fn queue_deferred(&mut self) {
        self.queue.append(&mut self.deferred);
    }

    fn check(&self) -> Result<(), StoreError> {
        match &self.stopped {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}

impl MemoryStore {
    /// Like [`MemoryStore::open`], on a new disk.
    pub fn new(derive: Arc<dyn Derive>) -> Result<Self, StoreError> {
        Self::open(&MemoryDisk::new(), derive)
    }

    /// Opens a store that commits on a background thread.
    pub fn open(disk: &MemoryDisk, derive: Arc<dyn Derive>) -> Result<Self, StoreError> {
        let mut store = Self::open_manual(disk, derive)?;
        let shared = store.shared.clone();
        let thread = std::thread::Builder::new()
            .name("memory-store".into())
            .spawn(move || {
                loop {
                    {
                        let mut state = shared.state.lock();
                        while state.stopped.is_none()
                            && (state.queue.is_empty() || shared.paused.load(Ordering::Acquire))
                        {
                            shared.wake.wait(&mut state);
                        }
                        if state.stopped.is_some() {
                            return;
                        }
                    }

                    shared.commit();
                }
            })
            .map_err(|e| StoreError::Refused {
                path: "memory".into(),
                what: format!("failed to start a thread: {e}"),
            })?;

        store.committer = Some(Arc::new(Committer { shared: store.shared.clone(), thread: Mutex::new(Some(thread)) }));
        Ok(store)
    }

    /// Opens a store that commits only in [`MemoryStore::commit`], `sync`, `truncate` and `close`.
    pub fn open_manual(disk: &MemoryDisk, derive: Arc<dyn Derive>) -> Result<Self, StoreError> {
        let stored = &mut *disk.state.lock();
        if stored.locked {
            return Err(StoreError::Refused { path: "memory".into(), what: "in use by another store".into() });
        }

        stored.locked = true;
        stored.clean = false;
        let mut logs = stored.logs.clone();
        for (id, op) in &stored.journal {
            log::replay(&mut logs, *id, op);
        }
        for image in logs.values_mut() {
            image.finish_replay();
        }

        let shared = Shared {
            disk: disk.clone(),
            derive,
            state: Mutex::new(State { logs, ..State::default() }),
            wake: Condvar::new(),
            committing: Mutex::new(()),
            paused: AtomicBool::new(false),
        };

        Ok(MemoryStore { shared: Arc::new(shared), committer: None })
    }

    /// Makes every queued write durable and notifies the observers.
    pub fn commit(&self) {
        self.shared.commit();
    }

    /// Pauses or resumes background commits.
    pub fn pause(&self, paused: bool) {
        self.shared.paused.store(paused, Ordering::Release);
        self.shared.wake.notify_all();
    }

    /// Commits, then moves the tail into the store as a full journal segment would be: `tail()` is empty afterwards
    /// and [`Derive`] has seen the batches.
    pub fn ingest(&self) -> Result<(), StoreError> {
        self.shared.commit();
        self.shared.ingest()
    }

    /// Simulates a crash: writes that are not durable are lost, and handles return `Closed`. Reopen the disk to
    /// continue.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// Like [`MemoryStore::crash`], but the first `keep` queued writes and the first `keep` unsynced row batches
    /// survive.
    pub fn crash_keeping(&self, keep: usize) {
        let _order = self.shared.committing.lock();
        let state = &mut *self.shared.state.lock();
        let disk = &mut *self.shared.disk.state.lock();
        if state.stopped.is_none() {
            disk.journal.extend(state.queue.drain(..).take(keep));
        }
        self.shared.disk.rows.crash_keeping(keep);
        state.stopped = Some(StoreError::Closed);
        state.queue.clear();
        state.observers.clear();
        disk.locked = false;
        self.shared.wake.notify_all();
    }

    /// Fails the next sync, which discards its group, poisons the store and notifies the observers.
    pub fn fail_next_sync(&self) {
        self.shared.state.lock().fail_next_sync = true;
    }

    /// While full, appends return [`StoreError::Full`]; reads, truncation and retention still work.
    pub fn set_full(&self, full: bool) {
        self.shared.state.lock().full = full;
    }

    /// Sets the disk size that `usage` reports. It does not limit appends.
    pub fn set_disk_bytes(&self, bytes: u64) {
        self.shared.state.lock().disk_bytes = Some(bytes);
    }
}

impl Shared {
    fn commit(&self) {
        let _order = self.committing.lock();
        let mut calls: Vec<(Arc<dyn Observer>, Result<i64, StoreError>)> = Vec::new();
        {
            let state = &mut *self.state.lock();
            if state.queue.is_empty() || state.stopped.is_some() {
                return;
            }

            let group = std::mem::take(&mut state.queue);
            if std::mem::take(&mut state.fail_next_sync) {
                let error = StoreError::Poisoned { path: "memory".into(), what: "injected sync failure".into() };
                state.stopped = Some(error.clone());
                calls.extend(state.observers.values().map(|o| (o.clone(), Err(error.clone()))));
            } else {
                let mut ends: BTreeMap<PlogId, i64> = BTreeMap::new();
                for (id, op) in &group {
                    if let Effect::End(end) = op.effect() {
                        ends.insert(*id, end);
                    }
                }

                self.disk.state.lock().journal.extend(group);
                for (id, end) in ends {
                    let Some(image) = state.logs.get_mut(&id) else {
                        continue;
                    };
                    image.durable_end = image.durable_end.max(end.min(image.end));
                    if let Some(observer) = state.observers.get(&id) {
                        calls.push((observer.clone(), Ok(image.durable_end)));
                    }
                }
            }
        }

        for (observer, call) in calls {
            match call {
                Ok(end) => observer.durable(end),
                Err(error) => observer.failed(&error),
            }
        }
    }

    fn ingest(&self) -> Result<(), StoreError> {
        let _order = self.committing.lock();
        let state = &mut *self.state.lock();
        state.check()?;

        let mut rows = KvBatch::default();
        for (id, image) in &state.logs {
            let tail = image.durable_tail();
            if !tail.is_empty() {
                self.derive.derive(*id, &tail, &self.disk.rows, &mut rows)?;
            }
        }

        self.disk.rows.write(rows, true)?;
        let disk = &mut *self.disk.state.lock();
        disk.journal.clear();
        disk.logs.clear();
        for (id, image) in &mut state.logs {
            image.ingest();
            if image.exists() {
                disk.logs.insert(*id, image.durable_copy());
            }
        }
        Ok(())
    }

    /// Commits every queued write.
    fn sync(&self) -> Result<(), StoreError> {
        self.state.lock().queue_deferred();
        self.commit();
        self.state.lock().check()
    }
}

impl LogStore for MemoryStore {
    fn open(
        &self,
        id: PlogId,
        class: RetentionClass,
        observer: Arc<dyn Observer>,
    ) -> Result<Arc<dyn Plog>, StoreError> {
        let state = &mut *self.shared.state.lock();
        state.check()?;
        state.logs.entry(id).or_default().class = Some(class);
        state.observers.insert(id, observer);
        Ok(Arc::new(MemoryPlog { id, shared: self.shared.clone(), _committer: self.committer.clone() }))
    }

    fn plogs(&self) -> Result<Vec<PlogId>, StoreError> {
        let state = self.shared.state.lock();
        state.check()?;
        Ok(state.logs.keys().copied().collect())
    }

    fn rows(&self) -> Arc<dyn Kv> {
        Arc::new(self.shared.disk.rows.clone())
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.shared.sync()
    }

    fn is_full(&self) -> bool {
        self.shared.state.lock().full
    }

    fn usage(&self) -> Usage {
        let state = self.shared.state.lock();
        let used = state.logs.values().map(Image::bytes).sum();
        let total = state.disk_bytes.unwrap_or(1 << 40);
        Usage { total, free: total.saturating_sub(used), used_by_store: used, tail_memory: used }
    }

    fn stats(&self) -> StoreStats {
        let tail_bytes = self.usage().tail_memory;
        StoreStats { tail_bytes, full: self.is_full(), ..StoreStats::default() }
    }

    fn close(&self) -> Result<(), StoreError> {
        self.shared.sync()?;
        let state = &mut *self.shared.state.lock();
        self.shared.disk.rows.write(KvBatch::default(), true)?;
        let disk = &mut *self.shared.disk.state.lock();
        disk.clean = state.stopped.is_none();
        disk.locked = false;
        state.stopped.get_or_insert(StoreError::Closed);
        state.observers.clear();
        self.shared.wake.notify_all();
        Ok(())
    }
}
