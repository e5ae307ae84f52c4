//! A log directory's disk: the in-memory store, with batches that fail their checksum.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use millrace_log::{DirSetup, LogDerive};
use millrace_metadata::DirId;
use millrace_records::BatchView;
use millrace_store::{
    Batch, BatchMeta, Bounds, Damage, Extent, Kv, LogStore, MemoryDisk, MemoryStore, Observer, Plog, PlogId, ReadChunk,
    ReadSpec, RetentionClass, ScrubPosition, Snapshot, StoreError, StoreFiles, StoreStats, TailRead, Usage,
};

use crate::mirror::{Mirror, MirroredLog};

pub struct Disk {
    pub id: DirId,
    pub data: MemoryDisk,
    pub bad_batches: Arc<BadBatches>,
    mirror: Option<Arc<Mirror>>,
}

impl Disk {
    pub fn new(id: DirId, mirror: Option<Arc<Mirror>>) -> Disk {
        Disk { id, data: MemoryDisk::new(), bad_batches: Arc::default(), mirror }
    }

    /// What a snapshot of the volume holds, damage included.
    pub fn copy(&self) -> Disk {
        let batches = Mutex::new(self.bad_batches.batches.lock().unwrap().clone());
        let bad_batches = Arc::new(BadBatches { batches, ..BadBatches::default() });
        let mirror = self.mirror.as_deref().map(Mirror::another);
        Disk { id: self.id, data: self.data.copy().unwrap(), bad_batches, mirror }
    }

    /// Returns the store for the simulation, and the directory for the broker. Damage must be detected again.
    pub fn open(&self) -> (MemoryStore, DirSetup) {
        for bad in self.bad_batches.batches.lock().unwrap().values_mut() {
            bad.is_detected = false;
        }

        let inner = MemoryStore::open_manual(&self.data, Arc::new(LogDerive)).expect("the disk is not in use");
        if let Some(mirror) = &self.mirror {
            mirror.restart(&inner.plogs().unwrap());
        }

        let mirror = self.mirror.as_ref().map_or_else(Weak::new, Arc::downgrade);
        let store = Store { inner: inner.clone(), bad: self.bad_batches.clone(), mirror, logs: Mutex::default() };
        (inner, DirSetup { path: self.path().into(), id: self.id, store: Ok(Arc::new(store)) })
    }

    pub fn path(&self) -> String {
        format!("/{}", self.id)
    }
}

#[derive(Clone, Copy)]
struct BadBatch {
    meta: BatchMeta,
    is_detected: bool,
}

/// The unreadable batches of one disk.
#[derive(Default)]
pub struct BadBatches {
    /// By log and last offset.
    batches: Mutex<BTreeMap<(PlogId, i64), BadBatch>>,
    is_bypassed: AtomicBool,
}

impl BadBatches {
    pub fn insert(&self, log: PlogId, meta: BatchMeta) {
        self.batches.lock().unwrap().insert((log, meta.last_offset), BadBatch { meta, is_detected: false });
    }

    pub fn affects(&self, log: PlogId) -> bool {
        self.batches.lock().unwrap().keys().any(|(id, _)| *id == log)
    }

    /// Makes the log's batches readable whose last offset `selects` selects.
    pub fn remove(&self, log: PlogId, selects: impl Fn(i64) -> bool) {
        self.batches.lock().unwrap().retain(|(id, last_offset), _| *id != log || !selects(*last_offset));
    }

    /// While set, reads succeed and detect nothing.
    pub fn bypass(&self, is_bypassed: bool) {
        self.is_bypassed.store(is_bypassed, Ordering::Relaxed);
    }

    fn verify(&self, log: PlogId, chunk: ReadChunk) -> Result<ReadChunk, StoreError> {
        let mut batches = self.batches.lock().unwrap();
        if batches.is_empty() || self.is_bypassed.load(Ordering::Relaxed) {
            return Ok(chunk);
        }

        for bytes in &chunk.batches {
            if let Some(bad) = batches.get_mut(&(log, BatchView::new(bytes).unwrap().last_offset())) {
                bad.is_detected = true;
                return Err(checksum_mismatch());
            }
        }
        Ok(chunk)
    }
}

fn checksum_mismatch() -> StoreError {
    StoreError::Corrupt { path: "memory".into(), what: "checksum mismatch".into() }
}

struct Store {
    inner: MemoryStore,
    bad: Arc<BadBatches>,
    /// Both are weak: the logs' observers keep this store alive, and the real store must end with the run.
    mirror: Weak<Mirror>,
    logs: Mutex<BTreeMap<PlogId, Weak<Log>>>,
}

impl StoreFiles for Store {
    fn damage(&self) -> Vec<Damage> {
        let batches = self.bad.batches.lock().unwrap();
        let detected = batches.iter().filter(|(_, bad)| bad.is_detected);
        detected
            .map(|((log, _), bad)| Damage {
                log: *log,
                file: "memory".into(),
                batches: vec![bad.meta],
                cause: checksum_mismatch().to_string(),
            })
            .collect()
    }

    fn repair(&self, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError> {
        let log = self.logs.lock().unwrap().get(&damage.log).and_then(Weak::upgrade).ok_or(StoreError::Closed)?;
        for meta in &damage.batches {
            let BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp, .. } = *meta;
            let is_copy = |view: BatchView| view.last_offset() == last_offset && view.leader_epoch() == leader_epoch;
            let copy = copies.iter().find(|copy| BatchView::new(copy).is_some_and(is_copy));
            let bytes = copy.ok_or_else(checksum_mismatch)?.clone();

            log.flush(last_offset + 1)?;
            log.replace(&[*meta], &[Batch { base_offset, last_offset, leader_epoch, max_timestamp, bytes }])?;
        }
        Ok(())
    }

    fn scrub(&self, _: ScrubPosition, _: u64) -> Result<(u64, Option<ScrubPosition>), StoreError> {
        for bad in self.bad.batches.lock().unwrap().values_mut() {
            bad.is_detected = true;
        }
        Ok((0, None))
    }

    fn index_damage(&self) -> Option<StoreError> {
        None
    }

    fn snapshot(&self) -> Result<Snapshot, StoreError> {
        Err(StoreError::Refused { path: "memory".into(), what: "the disk has no files; use `Disk::copy`".into() })
    }
}

impl LogStore for Store {
    fn open(
        &self,
        id: PlogId,
        class: RetentionClass,
        observer: Arc<dyn Observer>,
    ) -> Result<Arc<dyn Plog>, StoreError> {
        let inner = self.inner.open(id, class, observer)?;
        let mirrored = self.mirror.upgrade().map(|mirror| mirror.open(&*inner, class));
        let log = Arc::new(Log { inner, bad: self.bad.clone(), mirrored });
        self.logs.lock().unwrap().insert(id, Arc::downgrade(&log));
        Ok(log)
    }

    fn files(&self) -> Option<&dyn StoreFiles> {
        Some(self)
    }

    fn plogs(&self) -> Result<Vec<PlogId>, StoreError> {
        self.inner.plogs()
    }

    fn rows(&self) -> Arc<dyn Kv> {
        self.inner.rows()
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.inner.sync()
    }

    fn is_full(&self) -> bool {
        self.inner.is_full()
    }

    fn usage(&self) -> Usage {
        self.inner.usage()
    }

    fn stats(&self) -> StoreStats {
        self.inner.stats()
    }

    fn close(&self) -> Result<(), StoreError> {
        self.inner.close()
    }
}

struct Log {
    inner: Arc<dyn Plog>,
    bad: Arc<BadBatches>,
    mirrored: Option<MirroredLog>,
}

impl Log {
    /// Repeats a successful write on the real store.
    fn write(&self, write: impl Fn(&dyn Plog) -> Result<(), StoreError>) -> Result<(), StoreError> {
        write(&*self.inner)?;
        if let Some(mirrored) = &self.mirrored {
            write(&*mirrored.log).unwrap();
        }
        Ok(())
    }

    fn check_mirror(&self) {
        if let Some(mirrored) = &self.mirrored {
            mirrored.check_contents(&*self.inner);
        }
    }
}

impl Plog for Log {
    fn read(&self, spec: ReadSpec) -> Result<ReadChunk, StoreError> {
        let chunk = self.inner.read(spec)?;
        if let Some(mirrored) = &self.mirrored {
            mirrored.check_read(spec, &chunk);
        }
        self.bad.verify(self.id(), chunk)
    }

    fn truncate(&self, to: i64) -> Result<(), StoreError> {
        self.bad.remove(self.id(), |last_offset| last_offset >= to);
        self.write(|log| log.truncate(to)).inspect(|()| self.check_mirror())
    }

    fn set_log_start(&self, offset: i64) -> Result<(), StoreError> {
        self.bad.remove(self.id(), |last_offset| last_offset < offset);
        self.write(|log| log.set_log_start(offset)).inspect(|()| self.check_mirror())
    }

    fn delete(&self) -> Result<(), StoreError> {
        self.bad.remove(self.id(), |_| true);
        self.write(|log| log.delete())
    }

    fn replace(&self, old: &[BatchMeta], new: &[Batch]) -> Result<bool, StoreError> {
        let is_replaced = self.inner.replace(old, new)?;
        if is_replaced {
            self.bad.remove(self.id(), |last_offset| old.iter().any(|meta| meta.last_offset == last_offset));
            if let Some(mirrored) = &self.mirrored {
                mirrored.replace(old, new);
                mirrored.check_contents(&*self.inner);
            }
        }
        Ok(is_replaced)
    }

    fn id(&self) -> PlogId {
        self.inner.id()
    }

    fn bounds(&self) -> Bounds {
        self.inner.bounds()
    }

    fn append(&self, batch: Batch) -> Result<(), StoreError> {
        self.write(|log| log.append(batch.clone()))
    }

    fn raise_high_watermark(&self, offset: i64) {
        self.inner.raise_high_watermark(offset);
        if let Some(mirrored) = &self.mirrored {
            mirrored.log.raise_high_watermark(offset);
        }
    }

    fn high_watermark(&self) -> i64 {
        self.inner.high_watermark()
    }

    fn flush(&self, until: i64) -> Result<(), StoreError> {
        self.inner.flush(until)
    }

    fn set_class(&self, class: RetentionClass) {
        self.inner.set_class(class);
        if let Some(mirrored) = &self.mirrored {
            mirrored.log.set_class(class);
        }
    }

    fn set_copy(&self, copy: bool) {
        self.inner.set_copy(copy);
    }

    fn is_copy(&self) -> bool {
        self.inner.is_copy()
    }

    fn read_tail(&self, spec: ReadSpec) -> TailRead {
        let read = self.inner.read_tail(spec);
        if let (Some(mirrored), TailRead::Hit(chunk)) = (&self.mirrored, &read)
            // A killed process can still read its tail.
            && self.inner.read(spec).is_ok()
        {
            mirrored.check_read(spec, chunk);
        }
        read
    }

    fn index(&self, from: i64, limit: usize) -> Result<Vec<BatchMeta>, StoreError> {
        self.inner.index(from, limit)
    }

    fn extents(&self, from: i64, limit: usize) -> Result<Vec<Extent>, StoreError> {
        self.inner.extents(from, limit)
    }

    fn tail(&self) -> Vec<Bytes> {
        self.inner.tail()
    }
}
