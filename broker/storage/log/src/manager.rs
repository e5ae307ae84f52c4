//! Maps partitions to logs across the log directories, places new logs and deletes orphaned ones. Kafka:
//! `LogManager.scala`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_metadata::config::TopicConfig;
use millrace_metadata::{DirId, TopicId};
use millrace_store::{KvBatch, Observer, PlogId, RetentionClass, StoreError};
use parking_lot::Mutex;

use crate::config::open_plog;
use crate::dir::{DirSetup, LogDir};
use crate::partition_log::{LogLocation, PartitionLog};
use crate::rows::{self, Assignment, Role};
use crate::state::LogState;

/// Generations reserved per metadata index; more than the number of times a log is ever moved.
const GENERATIONS_PER_INDEX: u64 = 1 << 20;
/// See [`spare_key`]. No topic has this many partitions.
pub const FIRST_SPARE_PARTITION: i32 = 1_000_000_000;
/// The last digits of a spare partition number remain those of the original.
const SPARE_PARTITION_STEP: i32 = 1_000_000;

/// Topic id and partition index.
pub type PartitionKey = (TopicId, i32);

/// The directory and id of a partition's log.
#[derive(Debug, Clone)]
pub struct Slot {
    pub dir: Arc<LogDir>,
    pub plog: PlogId,
    generation: u64,
}

/// A partition that needs a log on this broker.
#[derive(Debug, Clone, Copy)]
pub struct LogRequest {
    pub key: PartitionKey,
    /// The directory assigned in the metadata; a reserved id means none.
    pub dir: DirId,
    /// The partition existed at startup. If its log is missing while a directory is offline, it is assumed to be in
    /// that directory, and no empty log replaces it.
    pub preexisting: bool,
}

/// The logs of all directories.
pub struct LogManager {
    dirs: Vec<Arc<LogDir>>,
    slots: Mutex<BTreeMap<PartitionKey, Slot>>,
    changes: AtomicU64,
}

/// An observer that ignores progress.
pub struct NoopObserver;

impl Observer for NoopObserver {
    fn durable(&self, _end: i64) {}
    fn failed(&self, _error: &StoreError) {}
}

impl LogManager {
    /// Scans the directories and deletes unfinished copies and orphaned logs. A directory whose log list is unreadable
    /// goes offline.
    pub fn open(dirs: Vec<DirSetup>) -> LogManager {
        let dirs: Vec<Arc<LogDir>> = dirs.into_iter().map(|d| Arc::new(LogDir::new(d))).collect();
        let mut slots: BTreeMap<PartitionKey, Slot> = BTreeMap::new();
        let mut stale: Vec<Slot> = Vec::new();
        for dir in &dirs {
            match scan_dir(dir, &mut slots) {
                Ok(found) => stale.extend(found),
                Err(error) if dir.is_offline() => tracing::debug!(%error, "skipping an offline log directory"),
                Err(error) => {
                    dir.fail(&error);
                    slots.retain(|_, slot| !Arc::ptr_eq(&slot.dir, dir));
                }
            }
        }

        for slot in slots.values() {
            slot.dir.add_logs(1);
        }

        let manager = LogManager { dirs, slots: Mutex::new(slots), changes: AtomicU64::new(0) };
        for slot in stale {
            manager.discard(&slot);
        }
        manager
    }

    pub fn dirs(&self) -> &[Arc<LogDir>] {
        &self.dirs
    }

    pub fn slot(&self, key: PartitionKey) -> Option<Slot> {
        self.slots.lock().get(&key).cloned()
    }

    /// Finds or creates each partition's log. New logs are durable on return, with one sync per directory; may block on
    /// disk.
    ///
    /// `index` is the metadata log index of the request. It gives a new log a higher generation than the partition's
    /// earlier ones, unless the cluster was restored in between.
    pub fn get_or_create(&self, requests: &[LogRequest], index: u64) -> Vec<Result<Slot, StoreError>> {
        let generation = index.saturating_mul(GENERATIONS_PER_INDEX);
        let mut slots = self.slots.lock();
        let mut to_create: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let mut planned: Vec<usize> = self.dirs.iter().map(|d| d.partition_count()).collect();
        let mut out: Vec<Result<Slot, StoreError>> = Vec::with_capacity(requests.len());

        for (at, request) in requests.iter().enumerate() {
            if let Some(slot) = slots.get(&request.key) {
                // The assigned directory may have a newer log than one that has returned.
                let assigned = self.assigned_dir(request).map(|at| self.dirs[at].store()).transpose();
                out.push(assigned.map(|_| slot.clone()));
                continue;
            }

            match self.choose(request, &planned) {
                Ok(dir) => {
                    planned[dir] += 1;
                    to_create.entry(dir).or_default().push(at);
                    // Replaced below.
                    out.push(Err(StoreError::Closed));
                }
                Err(error) => out.push(Err(error)),
            }
        }

        for (dir, positions) in to_create {
            let dir = &self.dirs[dir];
            match self.allocate(dir, positions.iter().map(|at| requests[*at].key), Role::Current, generation) {
                Ok(ids) => {
                    dir.add_logs(ids.len());
                    self.changes.fetch_add(1, Ordering::Relaxed);
                    for (at, plog) in positions.into_iter().zip(ids) {
                        let slot = Slot { dir: dir.clone(), plog, generation };
                        slots.insert(requests[at].key, slot.clone());
                        out[at] = Ok(slot);
                    }
                }
                Err(error) => {
                    for at in positions {
                        out[at] = Err(error.clone());
                    }
                }
            }
        }

        out
    }

    fn assigned_dir(&self, request: &LogRequest) -> Option<usize> {
        self.dirs.iter().position(|d| !d.id().is_zero() && d.id() == request.dir)
    }

    /// Picks the directory for a new log: the one assigned in the metadata, else the online one with the fewest logs.
    /// Drained directories come after the others, and full ones last.
    fn choose(&self, request: &LogRequest, planned: &[usize]) -> Result<usize, StoreError> {
        if let Some(at) = self.assigned_dir(request) {
            self.dirs[at].store()?;
            return Ok(at);
        }
        let offline = self.dirs.iter().find_map(|d| d.failure());
        if let (true, Some(error)) = (request.preexisting, &offline) {
            return Err(error.clone());
        }
        let online = (0..self.dirs.len()).filter(|at| !self.dirs[*at].is_offline());
        let best = online.min_by_key(|at| {
            let dir = &self.dirs[*at];
            (dir.store().is_ok_and(|store| store.is_full()), dir.is_drained(), planned[*at])
        });
        best.ok_or(offline.unwrap_or(StoreError::Closed))
    }

    /// Durably allocates a new log id in `dir` for each partition.
    pub(crate) fn allocate(
        &self,
        dir: &LogDir,
        keys: impl Iterator<Item = PartitionKey>,
        role: Role,
        generation: u64,
    ) -> Result<Vec<PlogId>, StoreError> {
        let rows = dir.rows()?;
        let _guard = dir.lock_id_allocation();
        let mut next = rows::get_next_plog(&*rows)?;
        let mut batch = KvBatch::default();
        let mut ids = Vec::new();
        for (topic, partition) in keys {
            rows::put_assignment(&mut batch, next, &Assignment { topic, partition, role, generation });
            ids.push(next);
            next += 1;
        }

        rows::put_next_plog(&mut batch, next);
        rows.write(batch, true).inspect_err(|error| fail_if_poisoned(dir, error))?;
        Ok(ids)
    }

    /// Opens the log in `slot` and reports its progress to `observer`.
    pub fn open_log(
        &self,
        slot: &Slot,
        config: Arc<TopicConfig>,
        observer: Arc<dyn Observer>,
    ) -> Result<PartitionLog, StoreError> {
        let plog = open_plog(&**slot.dir.store()?, slot.plog, &config, observer);
        let plog = plog.inspect_err(|error| fail_if_poisoned(&slot.dir, error))?;
        Ok(PartitionLog::new(slot.dir.clone(), plog, config))
    }

    /// Deletes a partition's log; its space is reclaimed later. Errors are only logged, because the next start deletes
    /// what remains.
    pub fn remove(&self, key: PartitionKey) {
        let Some(slot) = self.slots.lock().remove(&key) else {
            return;
        };
        slot.dir.remove_log();
        self.discard(&slot);
    }

    /// Durably moves a log that is not open to a spare partition number, and returns its new key.
    pub fn set_aside(&self, key: PartitionKey) -> Result<PartitionKey, StoreError> {
        let mut slots = self.slots.lock();
        let slot = slots.get(&key).cloned().ok_or(StoreError::Closed)?;
        let (topic, partition) = spare_key(key, |key| slots.contains_key(key));

        let assignment = Assignment { topic, partition, role: Role::Current, generation: slot.generation };
        let mut batch = KvBatch::default();
        rows::put_assignment(&mut batch, slot.plog, &assignment);
        slot.dir.rows()?.write(batch, true)?;

        slots.remove(&key);
        slots.insert((topic, partition), slot);
        self.changes.fetch_add(1, Ordering::Relaxed);
        Ok((topic, partition))
    }

    /// Puts an unknown log that is not open back in use. Blocks on disk.
    pub fn reinstate(&self, key: PartitionKey) -> Result<(), StoreError> {
        let slot = self.slot(key).ok_or(StoreError::Closed)?;
        // After a crash, the offline tools may still list the former generation as unknown, and would delete it.
        self.restore_slot(key, &slot, slot.generation)?;
        self.changes.fetch_add(1, Ordering::Relaxed);
        slot.set_unknown(false)
    }

    /// Every log, sorted by partition.
    pub fn slots(&self) -> Vec<(PartitionKey, Slot)> {
        self.slots.lock().iter().map(|(key, slot)| (*key, slot.clone())).collect()
    }

    /// A counter that increases whenever a log is created, moved or removed.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Whether the log in `slot`, which must not be open, holds no records.
    pub fn is_empty(&self, slot: &Slot) -> bool {
        let Ok(store) = slot.dir.store() else { return false };
        store
            .open(slot.plog, RetentionClass::Forever, Arc::new(NoopObserver))
            .is_ok_and(|plog| plog.bounds().bytes == 0)
    }

    pub(crate) fn discard(&self, slot: &Slot) {
        self.changes.fetch_add(1, Ordering::Relaxed);
        if let Err(error) = delete_log(slot) {
            fail_if_poisoned(&slot.dir, &error);
            tracing::warn!(plog = slot.plog, dir = %slot.dir.path().display(), %error, "failed to delete a log; the next start retries");
        }
    }

    /// Replaces `log` with an empty log that starts at `at` in the same directory; the only way to lower the log start
    /// offset. Reports its progress to `observer`. Blocks on disk. After a crash, the next start finds either the old
    /// log or the new one.
    pub fn recreate(
        &self,
        key: PartitionKey,
        log: &PartitionLog,
        at: i64,
        observer: Arc<dyn Observer>,
    ) -> Result<(), StoreError> {
        let mut from = None;
        log.replace(LogState::default(), |location| {
            let current = self.slot(key).filter(|slot| slot.is(location)).ok_or(StoreError::Closed)?;
            let generation = current.generation + 1;
            let ids = self.allocate(&location.dir, std::iter::once(key), Role::Current, generation)?;
            let id = *ids.first().ok_or(StoreError::Closed)?;
            let plog = open_plog(&**location.dir.store()?, id, &log.config(), observer)?;
            if at > 0 {
                plog.set_log_start(at)?;
            }

            let to = Slot { dir: location.dir.clone(), plog: id, generation };
            if !self.replace_slot(key, &current, to.clone(), || Ok(()))? {
                self.discard(&to);
                return Err(StoreError::Closed);
            }

            from = Some(current);
            Ok(plog)
        })?;

        for slot in from.iter() {
            self.discard(slot);
        }
        Ok(())
    }

    /// Durably gives `slot` a generation above `over`, so that it wins over a failed copy at the next start whether or
    /// not the copy's row was written.
    pub(crate) fn restore_slot(&self, key: PartitionKey, slot: &Slot, over: u64) -> Result<(), StoreError> {
        let generation = over + 1;
        let kept = Slot { generation, ..slot.clone() };
        let mut batch = KvBatch::default();
        let (topic, partition) = key;
        rows::put_assignment(&mut batch, slot.plog, &Assignment { topic, partition, role: Role::Current, generation });
        self.replace_slot(key, slot, kept, || slot.dir.rows()?.write(batch, true)).map(|_| ())
    }

    /// If `from` is still the partition's slot, runs `write` and replaces it with `to`.
    pub(crate) fn replace_slot(
        &self,
        key: PartitionKey,
        from: &Slot,
        to: Slot,
        write: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        debug_assert!(to.generation > from.generation, "a log is replaced only by a higher generation");
        let mut slots = self.slots.lock();
        match slots.get_mut(&key) {
            // A failed move may have raised the generation, and a restart opens the highest.
            Some(slot)
                if Arc::ptr_eq(&slot.dir, &from.dir) && slot.plog == from.plog && slot.generation < to.generation =>
            {
                write()?;
                *slot = to;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Syncs and closes all stores and writes their clean shutdown markers. Tries every store and returns the first
    /// error.
    pub fn close(&self) -> Result<(), StoreError> {
        let mut result = Ok(());
        for store in self.dirs.iter().filter_map(|d| d.opened_store()) {
            result = result.and(store.close());
        }
        result
    }
}

fn delete_log(slot: &Slot) -> Result<(), StoreError> {
    // Delete the data first, which needs no space: the disk may be full. The next start clears a row without a log.
    slot.dir.store()?.open(slot.plog, RetentionClass::Forever, Arc::new(NoopObserver))?.delete()?;
    let mut batch = KvBatch::default();
    rows::delete_assignment(&mut batch, slot.plog);
    rows::delete_state(&mut batch, slot.plog);
    rows::delete_append_times(&mut batch, slot.plog);
    rows::set_evicted_time(&mut batch, slot.plog, None);
    rows::set_copy_origin(&mut batch, slot.plog, None);
    rows::set_unknown(&mut batch, slot.plog, false);
    rows::delete_high_watermark(&mut batch, slot.plog);
    rows::delete_first_gap(&mut batch, slot.plog);
    slot.dir.rows()?.write(batch, false)
}

impl Slot {
    pub(crate) fn new(dir: Arc<LogDir>, plog: PlogId, generation: u64) -> Slot {
        Slot { dir, plog, generation }
    }

    /// Of two logs of one partition, the one with the higher generation is current.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The metadata index at which the broker got this replica.
    pub fn assigned_at(&self) -> u64 {
        self.generation / GENERATIONS_PER_INDEX
    }

    /// Whether the metadata has lost this log's assignment. Blocks on disk.
    pub fn is_unknown(&self) -> Result<bool, StoreError> {
        rows::is_unknown(&*self.dir.rows()?, self.plog)
    }

    /// Blocks on disk.
    pub fn set_unknown(&self, is_unknown: bool) -> Result<(), StoreError> {
        if self.is_unknown()? == is_unknown {
            return Ok(());
        }

        let mut batch = KvBatch::default();
        rows::set_unknown(&mut batch, self.plog, is_unknown);
        self.dir.rows()?.write(batch, true)
    }

    /// Whether this slot refers to `location`.
    pub(crate) fn is(&self, location: &LogLocation) -> bool {
        Arc::ptr_eq(&self.dir, &location.dir) && self.plog == location.plog.id()
    }
}

/// A free partition number, for a log that is kept beside its partition's current one. The log keeps its topic id, so
/// that it is deleted with its topic.
pub fn spare_key(mut key: PartitionKey, is_taken: impl Fn(&PartitionKey) -> bool) -> PartitionKey {
    if key.1 < FIRST_SPARE_PARTITION {
        key.1 += FIRST_SPARE_PARTITION;
    }
    while is_taken(&key) {
        key.1 = key.1.wrapping_add(SPARE_PARTITION_STEP);
    }
    key
}

/// Takes the directory offline if the error makes further writes unsafe.
pub(crate) fn fail_if_poisoned(dir: &LogDir, error: &StoreError) {
    match error {
        StoreError::Poisoned { .. } => {
            dir.fail(error);
        }
        StoreError::Full { .. } | StoreError::Corrupt { .. } | StoreError::Refused { .. } | StoreError::Closed => {}
    }
}

/// Adds the directory's logs to `slots` and returns the orphaned ones.
fn scan_dir(dir: &Arc<LogDir>, slots: &mut BTreeMap<PartitionKey, Slot>) -> Result<Vec<Slot>, StoreError> {
    let rows = dir.rows()?;
    let mut stale = Vec::new();
    let mut assigned = Vec::new();
    let assignments = rows::scan_assignments(&*rows)?;
    let current = assignments.iter().filter(|(_, assignment)| assignment.role == Role::Current);
    let current = BTreeSet::from_iter(current.map(|(_, assignment)| (assignment.topic, assignment.partition)));

    for (plog, assignment) in assignments {
        assigned.push(plog);
        let slot = Slot { dir: dir.clone(), plog, generation: assignment.generation };
        let key = (assignment.topic, assignment.partition);
        match (assignment.role, slots.get(&key)) {
            // An unfinished replacement begins again by itself.
            (Role::Future, _) if current.contains(&key) => stale.push(slot),
            (Role::Future, _) => {
                let (topic_id, partition) = key;
                tracing::warn!(%topic_id, partition, "the restart cancelled a move to another log directory");
                stale.push(slot);
            }
            // On equal generations the later log wins: deleting the other's row failed.
            (Role::Current, Some(other)) if other.generation > slot.generation => stale.push(slot),
            (Role::Current, _) => stale.extend(slots.insert(key, slot)),
        }
    }

    for plog in dir.store()?.plogs()? {
        if assigned.binary_search(&plog).is_err() {
            stale.push(Slot { dir: dir.clone(), plog, generation: 0 });
        }
    }
    Ok(stale)
}

#[doc(hidden)]
pub use crate::compat::in_manager::*;
