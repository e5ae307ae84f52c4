//! Settings of a log store and the named bounds of its queues and buffers.

use std::sync::Arc;
use std::time::Duration;

use crate::api::FlushPolicy;
use crate::disk::io::{DiskIo, JournalIo};

/// Largest number of payload bytes that the committer puts into one group; one larger batch is a group of its own.
pub(crate) const GROUP_BYTES: usize = 4 << 20;
/// Largest number of frames in one group.
pub(crate) const GROUP_FRAMES: usize = 16 << 10;
/// Memory that an entry of the tail costs beside its bytes, for the accounting only.
pub(crate) const TAIL_ENTRY_COST: u64 = 160;
/// Smallest segment that is accepted, bytes.
pub(crate) const MIN_SEGMENT: u64 = 64 << 10;
/// Batches described by one extent row, and bytes that it spans (a larger batch has a row of its own).
pub(crate) const EXTENT_BATCHES: usize = 1024;
pub(crate) const EXTENT_BYTES: u64 = 4 << 20;

/// Settings of a log store; the defaults suit a broker with 400 MB.
#[derive(Clone)]
pub struct StoreOptions {
    pub flush: FlushPolicy,
    pub expect: Expect,
    /// Bytes of one journal segment. A full segment becomes one file in RocksDB, and its batches stay in memory
    /// until then.
    pub segment_bytes: u64,
    /// Segments at most: one is written, the others wait for ingestion. With `segment_bytes` the bound of the
    /// memory that the tail takes.
    pub segments: usize,
    /// Size of a fresh store's first segment, bytes: small, so that it is there at once.
    pub first_segment_bytes: u64,
    /// Bytes after which a bucket is closed, so that none has too many files.
    pub bucket_bytes: u64,
    /// Free space in bytes that stays when appends are refused, so that RocksDB itself never meets a full disk and there
    /// is room to tidy up.
    pub reserve_bytes: u64,
    /// For how long files may hold too much that cannot be reached before the rest is copied together: what is deleted is
    /// often followed by more, and what is deleted need not be copied. Nobody waits where space is short.
    pub copy_after: Duration,
    /// Rely on the batch's own checksum (Kafka format 2) in the journal instead of computing a second one.
    pub trust_batch_crc: bool,
    /// Where the journal does its I/O; tests put faults here.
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
            segments: 4,
            first_segment_bytes: 1 << 20,
            bucket_bytes: 1 << 30,
            reserve_bytes: 48 << 20,
            copy_after: Duration::from_secs(30),
            trust_batch_crc: true,
            io: Arc::new(DiskIo),
        }
    }
}

impl StoreOptions {
    /// Sizes for tests that want many segments and buckets out of little data.
    pub fn small() -> Self {
        StoreOptions {
            segment_bytes: 256 << 10,
            first_segment_bytes: 64 << 10,
            bucket_bytes: 1 << 20,
            reserve_bytes: 1 << 20,
            copy_after: Duration::ZERO,
            ..StoreOptions::default()
        }
    }
}
