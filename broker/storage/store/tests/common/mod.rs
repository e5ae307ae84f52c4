//! Fixtures for both stores: batches, an observer, and stores that can crash and reopen.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_store::*;
use parking_lot::{Condvar, Mutex};

pub const DAY: RetentionClass = RetentionClass::Day;

/// A batch with recognizable contents. Even sizes get a Kafka v2 header with a valid CRC.
pub fn batch(base: i64, count: i64, size: usize) -> Batch {
    let mut bytes: Vec<u8> = (0..size).map(|i| (i as i64 * 31 + base * 7) as u8).collect();
    bytes[..8.min(size)].copy_from_slice(&base.to_be_bytes()[..8.min(size)]);
    if size >= 61 && size.is_multiple_of(2) {
        bytes[8..12].copy_from_slice(&(size as u32 - 12).to_be_bytes());
        bytes[12..16].copy_from_slice(&3i32.to_be_bytes());
        bytes[16] = 2;
        bytes[23..27].copy_from_slice(&(count as i32 - 1).to_be_bytes());
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    Batch {
        base_offset: base,
        last_offset: base + count - 1,
        leader_epoch: 3,
        max_timestamp: 1_000 + base,
        bytes: Bytes::from(bytes),
    }
}

/// An observer that records its calls.
#[derive(Default)]
pub struct Recorder {
    state: Mutex<(Vec<i64>, Option<StoreError>)>,
    changed: Condvar,
}

impl Recorder {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    pub fn calls(&self) -> Vec<i64> {
        self.state.lock().0.clone()
    }

    pub fn failure(&self) -> Option<StoreError> {
        self.state.lock().1.clone()
    }

    /// Waits until everything below `end` is durable.
    pub fn wait_durable(&self, end: i64) {
        self.wait(|(calls, _)| calls.last().is_some_and(|e| *e >= end));
    }

    pub fn wait_failed(&self) -> StoreError {
        self.wait(|(_, failed)| failed.is_some());
        self.failure().unwrap()
    }

    fn wait(&self, done: impl Fn(&(Vec<i64>, Option<StoreError>)) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(30);
        let mut state = self.state.lock();
        while !done(&state) {
            assert!(!self.changed.wait_until(&mut state, deadline).timed_out(), "not within 30 s: {state:?}");
        }
    }
}

impl Observer for Recorder {
    fn durable(&self, end: i64) {
        self.state.lock().0.push(end);
        self.changed.notify_all();
    }
    fn failed(&self, error: &StoreError) {
        self.state.lock().1 = Some(error.clone());
        self.changed.notify_all();
    }
}

/// Derives, per log, the largest base offset that it has seen.
pub struct LargestBase;

pub fn largest_key(log: PlogId) -> Vec<u8> {
    [b"L".as_slice(), &log.to_be_bytes()].concat()
}

pub fn base_of(bytes: &[u8]) -> i64 {
    i64::from_be_bytes(bytes[..8].try_into().unwrap())
}

impl Derive for LargestBase {
    fn derive(&self, log: PlogId, batches: &[Bytes], rows: &dyn Kv, out: &mut KvBatch) -> Result<(), StoreError> {
        let before = rows.get(&largest_key(log))?.map_or(-1, |v| base_of(&v));
        let largest = batches.iter().map(|b| base_of(b)).fold(before, i64::max);
        out.put(largest_key(log), largest.to_be_bytes());
        Ok(())
    }
}

/// A store under test, on a disk that outlives it.
pub trait Subject {
    fn store(&self) -> &dyn LogStore;
    /// Moves all durable batches out of the tail.
    fn ingest(&self);
    /// Reclaims all reclaimable disk space.
    fn reclaim(&self);
    /// Simulates a crash. Durable writes survive, and others may.
    fn crash(&mut self);
    fn close(&mut self);
    fn reopen(&mut self);
}

pub struct InMemory {
    disk: MemoryDisk,
    store: Option<MemoryStore>,
}

impl InMemory {
    pub fn new() -> Self {
        let disk = MemoryDisk::new();
        let store = MemoryStore::open(&disk, Arc::new(LargestBase)).unwrap();
        InMemory { disk, store: Some(store) }
    }
}

impl Subject for InMemory {
    fn store(&self) -> &dyn LogStore {
        self.store.as_ref().unwrap()
    }
    fn ingest(&self) {
        self.store.as_ref().unwrap().ingest().unwrap();
    }
    fn reclaim(&self) {}
    fn crash(&mut self) {
        self.store.take().unwrap().crash();
    }
    fn close(&mut self) {
        self.store.take().unwrap().close().unwrap();
    }
    fn reopen(&mut self) {
        self.store = Some(MemoryStore::open(&self.disk, Arc::new(LargestBase)).unwrap());
    }
}

pub struct OnDisk {
    pub dir: tempfile::TempDir,
    pub options: StoreOptions,
    /// The highest format that the cluster's feature level allows.
    pub format: u32,
    pub bottleneck: Bottleneck,
    pub store: Option<Arc<RocksLogStore>>,
}

impl OnDisk {
    pub fn new() -> Self {
        Self::with(StoreOptions::small())
    }

    pub fn with(options: StoreOptions) -> Self {
        Self::create(tempfile::tempdir().unwrap(), options, 3)
    }

    pub fn format_1() -> Self {
        Self::create(tempfile::tempdir().unwrap(), StoreOptions::small(), 1)
    }

    pub fn format_2() -> Self {
        Self::create(tempfile::tempdir().unwrap(), StoreOptions::small(), 2)
    }

    pub fn create(dir: tempfile::TempDir, options: StoreOptions, format: u32) -> Self {
        let mut on_disk = OnDisk { dir, options, format, bottleneck: Bottleneck::Cpu, store: None };
        on_disk.reopen();
        on_disk
    }

    /// Also leaves runs of small batches in write-once segments.
    pub fn limited_by_bandwidth(mut self) -> Self {
        self.bottleneck = Bottleneck::Bandwidth;
        self.get().assume_bottleneck(self.bottleneck);
        self
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    pub fn get(&self) -> &RocksLogStore {
        self.store.as_ref().unwrap()
    }
}

impl Subject for OnDisk {
    fn store(&self) -> &dyn LogStore {
        &**self.store.as_ref().unwrap()
    }
    fn ingest(&self) {
        self.get().roll().unwrap();
    }
    fn reclaim(&self) {
        self.get().reclaim().unwrap();
        assert_eq!(self.get().stats().unreadable_files, 0);
    }
    fn crash(&mut self) {
        drop(self.store.take());
    }
    fn close(&mut self) {
        self.store.take().unwrap().close().unwrap();
    }
    fn reopen(&mut self) {
        self.store = Some(open_log_store(self.path(), self.options.clone(), Arc::new(LargestBase)).unwrap());
        if self.format >= 2 {
            self.get().allow_write_once();
            self.get().assume_bottleneck(self.bottleneck);
        }
        if self.format >= 3 {
            self.get().allow_places().unwrap();
        }
    }
}

pub fn spec(from: i64, until: i64) -> ReadSpec {
    ReadSpec { from, until, max_bytes: usize::MAX, at_least_one: true, copy: false }
}

/// Base offsets of everything readable from `from` on.
pub fn bases(log: &dyn Plog, from: i64) -> Vec<i64> {
    let chunk = log.read(spec(from, i64::MAX)).unwrap();
    assert_eq!(chunk.bytes, chunk.batches.iter().map(|b| b.len()).sum::<usize>());
    chunk.batches.iter().map(|b| base_of(b)).collect()
}

pub fn open(s: &dyn Subject, id: PlogId) -> (Arc<dyn Plog>, Arc<Recorder>) {
    let recorder = Recorder::new();
    (s.store().open(id, DAY, recorder.clone()).unwrap(), recorder)
}

pub fn wait_until(done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !done() {
        assert!(Instant::now() < deadline, "not within 30 s");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The bytes of a file, without its holes and without the space that RocksDB allocates ahead.
pub fn disk_space(file: &std::fs::Metadata) -> u64 {
    file.len().min(file.blocks() * 512)
}
