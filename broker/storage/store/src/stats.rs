//! The metrics of a log store. They are cheap enough to update for every commit group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the latency buckets in microseconds. The last bucket is unbounded.
pub const LATENCY_BUCKETS_US: [u64; 14] =
    [50, 100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 102_400, 204_800, 409_600];

/// A histogram over [`LATENCY_BUCKETS_US`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Latency {
    pub counts: [u64; LATENCY_BUCKETS_US.len() + 1],
    pub sum_us: u64,
}

impl Latency {
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// A snapshot of the counters and gauges.
#[derive(Debug, Clone, Default)]
pub struct StoreStats {
    /// Duration of the write and sync calls, per group.
    pub write: Latency,
    pub sync: Latency,
    pub groups: u64,
    pub frames: u64,
    pub payload_bytes: u64,
    /// With headers and padding.
    pub journal_bytes: u64,
    pub ingests: u64,
    pub ingested_bytes: u64,
    /// The ingested bytes that stayed where the journal had written them.
    pub written_once_bytes: u64,
    /// Duration of ingestion, per segment.
    pub ingest: Latency,
    /// Live bytes that merges have copied.
    pub merged_bytes: u64,
    pub dropped_buckets: u64,
    /// Gauges.
    pub queued_ops: u64,
    pub queued_bytes: u64,
    pub sealed_segments: u64,
    pub tail_bytes: u64,
    pub buckets: u64,
    pub bucket_bytes: u64,
    pub bucket_live_bytes: u64,
    /// The age of the oldest dead byte that awaits erasure or a merge; zero if there is none.
    pub oldest_dead_byte: Duration,
    /// Files that a merge failed to read, so only holes free their space.
    pub unreadable_files: u64,
    /// Appends are refused because the disk is full.
    pub full: bool,
    pub engine: EngineStats,
}

/// RocksDB's own statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Memory of the block caches and memtables.
    pub cache_bytes: u64,
    pub memtable_bytes: u64,
    /// Running background jobs.
    pub compactions: u64,
    pub flushes: u64,
}

#[derive(Default)]
struct Histogram {
    counts: [AtomicU64; LATENCY_BUCKETS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    fn add(&self, time: Duration) {
        let us = time.as_micros() as u64;
        let bucket = LATENCY_BUCKETS_US.partition_point(|bound| *bound < us);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    fn read(&self) -> Latency {
        let counts = std::array::from_fn(|i| self.counts[i].load(Ordering::Relaxed));
        Latency { counts, sum_us: self.sum_us.load(Ordering::Relaxed) }
    }
}

#[derive(Default)]
pub(crate) struct Stats {
    write: Histogram,
    sync: Histogram,
    ingest: Histogram,
    groups: AtomicU64,
    frames: AtomicU64,
    payload: AtomicU64,
    journal: AtomicU64,
    ingested: AtomicU64,
    written_once: AtomicU64,
    merged: AtomicU64,
    dropped: AtomicU64,
    /// Bytes of the batches in the tail. Shared with the segment pool.
    pub tail: Arc<AtomicU64>,
}

impl Stats {
    pub(crate) fn group(&self, frames: usize, payload: u64, journal: u64, write: Duration, sync: Duration) {
        self.write.add(write);
        self.sync.add(sync);
        self.groups.fetch_add(1, Ordering::Relaxed);
        self.frames.fetch_add(frames as u64, Ordering::Relaxed);
        self.payload.fetch_add(payload, Ordering::Relaxed);
        self.journal.fetch_add(journal, Ordering::Relaxed);
    }

    pub(crate) fn ingest(&self, bytes: u64, time: Duration) {
        self.ingest.add(time);
        self.ingested.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn written_once(&self, bytes: u64) {
        self.written_once.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn merge(&self, bytes: u64) {
        self.merged.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn drop_bucket(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> StoreStats {
        let ingest = self.ingest.read();
        StoreStats {
            write: self.write.read(),
            sync: self.sync.read(),
            groups: self.groups.load(Ordering::Relaxed),
            frames: self.frames.load(Ordering::Relaxed),
            payload_bytes: self.payload.load(Ordering::Relaxed),
            journal_bytes: self.journal.load(Ordering::Relaxed),
            ingests: ingest.count(),
            ingested_bytes: self.ingested.load(Ordering::Relaxed),
            written_once_bytes: self.written_once.load(Ordering::Relaxed),
            ingest,
            merged_bytes: self.merged.load(Ordering::Relaxed),
            dropped_buckets: self.dropped.load(Ordering::Relaxed),
            tail_bytes: self.tail.load(Ordering::Relaxed),
            ..StoreStats::default()
        }
    }
}
