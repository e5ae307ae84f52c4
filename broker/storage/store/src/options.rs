//! The options of a log store, and the limits of its queues and buffers.

use std::sync::Arc;
use std::time::Duration;

use crate::api::FlushPolicy;
use crate::disk::io::{DiskIo, JournalIo};

/// Maximum payload bytes in a commit group. A larger batch forms its own group.
pub(crate) const GROUP_BYTES: usize = 4 << 20;
/// Maximum frames in a commit group.
pub(crate) const GROUP_FRAMES: usize = 16 << 10;
/// The memory overhead of a tail entry in bytes, for accounting only.
pub(crate) const TAIL_ENTRY_COST: u64 = 160;
/// Minimum segment size in bytes.
const MIN_SEGMENT: u64 = 64 << 10;
/// Write-once segments exceed `segment_bytes` only as far as this many fit on the disk.
const MIN_FILES: u64 = 256;
/// The target size of a data block; a larger batch gets its own. Small enough that reading a 16 KiB batch does not read
/// its neighbours, which belong to other logs, and large enough to keep a file's index small.
pub(crate) const DATA_BLOCK: usize = 16 << 10;
/// A batch of at least this many bytes is large: a write-once segment stores it as an SST block.
pub(crate) const LARGE_BATCH: usize = 12 << 10;
/// A bucket is closed at this many files. Each ingestion costs time per file of its bucket, and each new bucket time per
/// existing one.
pub(crate) const BUCKET_FILES: usize = 1024;

/// The delay of a log that was not given one: the default of `file.delete.delay.ms`.
pub(crate) const DEFAULT_DELETE_DELAY: Duration = Duration::from_secs(60);

/// The defaults suit a broker with 400 MB of memory.
#[derive(Clone)]
pub struct StoreOptions {
    pub flush: FlushPolicy,
    pub expect: Expect,
    /// Bytes of one journal segment. A full segment becomes one file in RocksDB, and its batches stay in memory
    /// until then.
    pub segment_bytes: u64,
    /// Bytes of a write-once segment, if that is more than `segment_bytes`. Larger ones mean fewer files.
    pub write_once_bytes: u64,
    /// Maximum number of segments: one is being written, and the others wait for ingestion. Together with
    /// their size, this bounds the tail's memory.
    pub segments: usize,
    /// Bytes of a new store's first segment, which is small so that the store opens quickly.
    pub first_segment_bytes: u64,
    /// A bucket is closed at this many bytes, even if it has few files.
    pub bucket_bytes: u64,
    /// Bytes that remain free when appends are refused, so that RocksDB never hits a full disk and reclamation can run.
    pub reserve_bytes: u64,
    /// How long a file may wait for a merge that frees space. More deletions often follow, and deleted data need not be
    /// copied. Holes are punched after a third of this. Ignored when disk space is short.
    pub merge_after: Duration,
    /// Rely on the Kafka v2 batch CRC in the journal instead of computing a second checksum.
    pub trust_batch_crc: bool,
    /// The journal's file I/O. Tests inject faults here.
    pub io: Arc<dyn JournalIo>,
}

/// What the directory must hold for the store to open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// A store with everything that it synced.
    Intact,
    /// The same, or no store yet.
    IntactOrNew,
}

impl Default for StoreOptions {
    fn default() -> Self {
        StoreOptions {
            flush: FlushPolicy::Sync,
            expect: Expect::IntactOrNew,
            segment_bytes: 16 << 20,
            write_once_bytes: 0,
            segments: 4,
            first_segment_bytes: 1 << 20,
            bucket_bytes: 256 << 30,
            reserve_bytes: 48 << 20,
            merge_after: Duration::from_secs(15),
            trust_batch_crc: true,
            io: Arc::new(DiskIo),
        }
    }
}

impl StoreOptions {
    /// Rounds the sizes, and adapts them to a disk of `disk_bytes`.
    pub(crate) fn adjust(&mut self, disk_bytes: u64) {
        self.segment_bytes = segment_size(self.segment_bytes);
        self.first_segment_bytes = segment_size(self.first_segment_bytes);
        self.write_once_bytes = segment_size(self.write_once_bytes.min(disk_bytes / MIN_FILES)).max(self.segment_bytes);
        if self.write_once_bytes > self.segment_bytes {
            // On a full disk, a merge must have space for the live batches of any file.
            self.reserve_bytes = self.reserve_bytes.max(self.write_once_bytes * 3 / 2);
        }
    }

    /// The part of the reserve that a merge leaves free. It may use the rest, because it frees more than that right away.
    pub(crate) fn unmergeable_bytes(&self) -> u64 {
        self.reserve_bytes / 4
    }

    /// The free space below which not even a deletion writes its rows.
    pub(crate) fn deletion_bytes(&self) -> u64 {
        self.reserve_bytes / 16
    }

    /// Sizes for tests that need many segments and buckets from little data.
    pub fn small() -> Self {
        StoreOptions {
            segment_bytes: 256 << 10,
            first_segment_bytes: 64 << 10,
            bucket_bytes: 1 << 20,
            reserve_bytes: 1 << 20,
            merge_after: Duration::ZERO,
            ..StoreOptions::default()
        }
    }
}

fn segment_size(bytes: u64) -> u64 {
    bytes.max(MIN_SEGMENT).next_multiple_of(MIN_SEGMENT)
}
