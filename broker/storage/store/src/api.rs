//! The log store interface. It has two implementations, on RocksDB and in memory, and one conformance suite.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_kv::{Kv, KvBatch, StoreError};

use crate::returning_writer::ReturningWriter;
use crate::stats::StoreStats;

/// Identifies one incarnation of a partition log. A recreated topic gets a new id, so it can never read the old rows.
pub type PlogId = u64;

/// A record batch to append: the client's bytes, with offsets and leader epoch already assigned.
#[derive(Debug, Clone)]
pub struct Batch {
    pub base_offset: i64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    /// Largest record timestamp, ms since 1970; −1 if there is none.
    pub max_timestamp: i64,
    /// The whole batch, from its base offset field on. Never decoded here.
    pub bytes: Bytes,
}

/// A stored batch without its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMeta {
    pub base_offset: i64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    pub max_timestamp: i64,
    /// Length of the batch in bytes.
    pub size: u32,
}

/// A log's offsets, `[log_start, end)`, and its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Bounds {
    pub log_start: i64,
    /// One past the last appended offset, durable or not.
    pub end: i64,
    /// One past the last durable offset.
    pub durable_end: i64,
    /// Bytes of the batches at or after `log_start` (whole batches).
    pub bytes: u64,
}

/// A summary of consecutive batches of one log. It excludes batches below the log start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub first_offset: i64,
    pub last_offset: i64,
    pub bytes: u64,
    /// Largest timestamp in the run, ms since 1970; −1 if there is none.
    pub max_timestamp: i64,
}

/// How long a log's data is expected to live. Logs of one class share files, so that a file tends to expire as a whole
/// and need not be merged first. Changing the class affects only later writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum RetentionClass {
    Hour = 0,
    SixHours = 1,
    Day = 2,
    Week = 3,
    Month = 4,
    Forever = 5,
    Compact = 6,
}

impl RetentionClass {
    /// All classes, by number.
    pub const ALL: [RetentionClass; 7] = [
        RetentionClass::Hour,
        RetentionClass::SixHours,
        RetentionClass::Day,
        RetentionClass::Week,
        RetentionClass::Month,
        RetentionClass::Forever,
        RetentionClass::Compact,
    ];

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(number as usize).copied()
    }
}

/// Whole batches in offset order, zero-copy where possible.
#[derive(Debug, Default, Clone)]
pub struct ReadChunk {
    pub batches: Vec<Bytes>,
    /// Sum of the lengths in `batches`.
    pub bytes: usize,
}

/// The result of [`Plog::read_tail`].
#[derive(Debug)]
pub enum TailRead {
    /// The read was served from memory. The chunk is empty at the log end.
    Hit(ReadChunk),
    /// `from` lies before the in-memory tail: use [`Plog::read`], which may block on the disk.
    Miss,
}

/// The result of [`Plog::read_or_defer`].
pub enum CachedRead {
    Batches(ReadChunk),
    /// In offset order; never empty.
    Deferred(Vec<Box<dyn DeferredBatches>>),
}

/// Consecutive batches that a read has selected. Reading them later returns the same bytes, or fails.
pub trait DeferredBatches: Send + Sync {
    fn bytes(&self) -> usize;
    /// The bytes that their index takes until they are read. For tiny batches it exceeds their own.
    fn memory(&self) -> usize;
    fn last_offset(&self) -> i64;
    /// Never waits for the disk. `None` means: use [`DeferredBatches::read`].
    fn read_cached(&self) -> Option<Vec<Bytes>>;
    /// May block. Fails if a batch is damaged, or has been deleted or replaced meanwhile.
    fn read(&self) -> Result<Vec<Bytes>, StoreError>;
}

/// Limits of a read.
#[derive(Debug, Clone, Copy)]
pub struct ReadSpec {
    /// The read starts with the batch that contains this offset, or with the next one after a gap.
    pub from: i64,
    /// Returns only batches that end below this offset: the high watermark, last stable offset or log end.
    pub until: i64,
    pub max_bytes: usize,
    /// Return the first batch even if it alone is larger than `max_bytes` (KIP-74).
    pub at_least_one: bool,
    /// The reader is copying the log, as an out-of-sync follower does. What it reads from disk is evicted from the page
    /// cache, so that it does not displace consumers' data.
    pub copy: bool,
}

/// Batches of one extent that fail their checksum or cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub log: PlogId,
    pub file: PathBuf,
    /// In offset order; never empty.
    pub batches: Vec<BatchMeta>,
    pub cause: String,
}

impl Damage {
    /// From the first to the last damaged offset.
    pub fn offsets(&self) -> RangeInclusive<i64> {
        self.batches.first().map_or(0, |b| b.base_offset)..=self.batches.last().map_or(0, |b| b.last_offset)
    }
}

/// A store directory that is removed on drop.
#[derive(Debug)]
pub struct Snapshot(pub(crate) PathBuf);

impl Snapshot {
    pub fn path(&self) -> &std::path::Path {
        &self.0
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        // The next open removes it if this fails.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A log and an offset in it.
pub type ScrubPosition = (PlogId, i64);

/// Operations on a store's files. The in-memory store has none.
pub trait StoreFiles: Send + Sync {
    /// Unrepaired damage that reads and [`StoreFiles::scrub`] have found in existing logs. Never blocks.
    fn damage(&self) -> Vec<Damage>;
    /// Rewrites the damaged extent, taking unreadable batches from `copies`, whose checksums the caller has verified.
    /// Succeeds without copies if the batches have been deleted or are readable again.
    fn repair(&self, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError>;
    /// Verifies about `max_bytes`, starting at `from`. Returns the bytes read and the next position, or `None` at the
    /// end.
    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<(u64, Option<ScrubPosition>), StoreError>;
    /// Set once RocksDB's own rows have failed a checksum. The next open verifies them and refuses the store.
    fn index_damage(&self) -> Option<StoreError>;
    /// Creates a consistent copy of all durable data from hard links. At most one exists at a time.
    fn snapshot(&self) -> Result<Snapshot, StoreError>;
}

/// Receives a log's progress from the committer thread. Implementations must be short and must not block.
pub trait Observer: Send + Sync {
    /// Every append below `end` is durable. Called at most once per commit group, never with a lower `end` than before
    /// unless the log was truncated.
    fn durable(&self, end: i64);
    /// The store is poisoned. Appends above the last `durable` call may or may not be on disk.
    fn failed(&self, error: &StoreError);
    /// The log's writer, if it waits for `durable` before it appends again.
    fn returning_writer(&self) -> Option<Arc<ReturningWriter>> {
        None
    }
}

/// One open partition log.
///
/// The caller orders the writes of one log (`append`, `truncate`, `set_log_start`, `delete`) by holding its own lock
/// while it chooses offsets and makes the call. Writes enter the commit queue, and all but `truncate` return at once.
/// The request budget, which the caller holds until [`Observer::durable`], bounds their memory.
pub trait Plog: Send + Sync {
    fn id(&self) -> PlogId;
    fn bounds(&self) -> Bounds;
    /// Queues a batch. `base_offset` must be at or after the log's end (gaps are allowed: compaction, replication).
    fn append(&self, batch: Batch) -> Result<(), StoreError>;
    /// Like [`Plog::append`], but may use a quarter of the reserve on a full disk. For offset commits.
    fn append_from_reserve(&self, batch: Batch) -> Result<(), StoreError> {
        self.append(batch)
    }
    /// Removes every batch whose last offset is at or above `to`. Blocks until that is durable.
    fn truncate(&self, to: i64) -> Result<(), StoreError>;
    /// Advances the log start offset. Lower offsets are never served again, and their space is reclaimed later. If
    /// `offset` is beyond the end, the log becomes empty and continues there. Durable before the next acknowledged
    /// append.
    fn set_log_start(&self, offset: i64) -> Result<(), StoreError>;
    /// Raises the stored high watermark, at most to the log end. Causes no sync: it becomes durable with the next write
    /// of any log. A truncation lowers it.
    fn raise_high_watermark(&self, offset: i64);
    /// The stored high watermark; 0 if there is none.
    fn high_watermark(&self) -> i64;
    /// Deletes the log. Durable before the next acknowledged append of any log.
    fn delete(&self) -> Result<(), StoreError>;
    /// Moves the durable batches below `until` out of the tail, so that they can be replaced. Blocks on disk.
    fn flush(&self, until: i64) -> Result<(), StoreError>;
    /// Atomically and durably replaces `old`, the batches of consecutive whole extents outside the tail, with `new`.
    /// Each new batch has the offsets of an old one. Returns false and changes nothing if the log no longer has exactly
    /// `old` there. Needs no lock of the caller; blocks on disk.
    fn replace(&self, old: &[BatchMeta], new: &[Batch]) -> Result<bool, StoreError>;
    fn set_class(&self, class: RetentionClass);
    /// Sets how long after their deletion the log's batches may stay on the disk before erasure begins. Not stored:
    /// after a restart it is zero.
    fn set_delete_delay(&self, _delay: Duration) {}
    /// Marks later appends as copies of data that other replicas serve. They are evicted from the page cache.
    fn set_copy(&self, copy: bool);
    /// The last value of [`Plog::set_copy`]; false after a restart.
    fn is_copy(&self) -> bool;

    /// Reads from memory only; never blocks.
    fn read_tail(&self, spec: ReadSpec) -> TailRead;
    /// Reads from memory and the page cache; never waits for the disk. `None` means: use [`Plog::read`].
    fn read_cached(&self, _spec: ReadSpec) -> Option<ReadChunk> {
        None
    }
    /// As [`Plog::read_cached`], but may only select the batches of a large read.
    fn read_or_defer(&self, spec: ReadSpec) -> Option<CachedRead> {
        self.read_cached(spec).map(CachedRead::Batches)
    }
    /// Reads from memory or disk; may block. A damaged batch ends the read, and is an error only if it is the first.
    fn read(&self, spec: ReadSpec) -> Result<ReadChunk, StoreError>;
    /// Metadata of up to `limit` batches, from the first with `last_offset >= from`; may block.
    fn index(&self, from: i64, limit: usize) -> Result<Vec<BatchMeta>, StoreError>;
    /// Up to `limit` extents in offset order, from the one that contains `from`. Includes the in-memory tail; may
    /// block.
    fn extents(&self, from: i64, limit: usize) -> Result<Vec<Extent>, StoreError>;
    /// The batches that are not ingested yet, in order. [`Derive`] has not seen them, so applying them to the stored
    /// rows gives the state at the log end. Call this before reading the rows: a batch ingested in between is then seen
    /// twice instead of missed.
    fn tail(&self) -> Vec<Bytes>;
}

/// Derives rows from the batches of a sealed journal segment. They are committed with the segment's checkpoint, so a
/// restart needs only the rows and the tail. It must be pure and idempotent: after a crash it may see a batch again.
pub trait Derive: Send + Sync {
    /// `batches` are all batches of `plog` in the segment, in offset order; `rows` reads the stored state.
    fn derive(&self, plog: PlogId, batches: &[Bytes], rows: &dyn Kv, out: &mut KvBatch) -> Result<(), StoreError>;
}

/// All partition logs of one data directory: one journal, one committer, one sync for many partitions.
pub trait LogStore: Send + Sync {
    /// Opens or creates a log, and registers its observer.
    fn open(&self, id: PlogId, class: RetentionClass, observer: Arc<dyn Observer>)
    -> Result<Arc<dyn Plog>, StoreError>;
    /// Logs that exist in the directory, open or not.
    fn plogs(&self) -> Result<Vec<PlogId>, StoreError>;
    /// Small rows that belong to the logs (producer state, epochs). Keys start with a tag byte of the owner.
    fn rows(&self) -> Arc<dyn Kv>;
    /// Blocks until every earlier write is durable.
    fn sync(&self) -> Result<(), StoreError>;
    /// As [`LogStore::sync`], but fails with [`StoreError::Full`] instead of waiting for disk space.
    fn sync_unless_full(&self) -> Result<(), StoreError> {
        self.sync()
    }
    /// Whether appends are refused because the disk is full. Never blocks.
    fn is_full(&self) -> bool;
    /// Disk usage of the file system and of the store, in bytes.
    fn usage(&self) -> Usage;
    /// Counters and gauges for metrics.
    fn stats(&self) -> StoreStats;
    /// Makes every write durable, writes the clean-shutdown marker and stops. Later calls return `Closed`.
    fn close(&self) -> Result<(), StoreError>;
    /// Lets the store write large batches only once. Releases that read only format 1 cannot open it afterwards.
    fn allow_write_once(&self) {}
    /// Lets the store record where each batch is, read it from there, and erase it in place. Releases that read only
    /// formats 1 and 2 cannot open it afterwards. Blocks on disk the first time.
    fn allow_places(&self) -> Result<(), StoreError> {
        Ok(())
    }
    /// The disk space that is left for appends; 0 without a disk.
    fn available_bytes(&self) -> u64 {
        0
    }
    /// Creates a file without a name on the store's disk.
    fn temporary_file(&self) -> std::io::Result<std::fs::File> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
    fn files(&self) -> Option<&dyn StoreFiles> {
        None
    }
}

/// See [`LogStore::usage`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    pub total: u64,
    pub free: u64,
    pub used_by_store: u64,
    /// Bytes of the batches in the in-memory tail.
    pub tail_memory: u64,
}

/// When a write counts as durable (setting `flush.policy`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FlushPolicy {
    /// After `fdatasync` (group commit over all partitions).
    #[default]
    Sync,
    /// After the write call, without `fdatasync`: survives a killed process, but not a power cut.
    Os,
}

impl fmt::Display for FlushPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FlushPolicy::Sync => "sync",
            FlushPolicy::Os => "os",
        })
    }
}
