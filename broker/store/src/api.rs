//! What the rest of Millrace sees of storage: an ordered log store per data directory and a small ordered
//! key-value store. Each trait has two implementations (RocksDB with a journal, and an in-memory twin that forgets
//! unsynced writes on a crash) and one conformance suite that both pass.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::{Kv, KvBatch, StoreError};

use crate::stats::StoreStats;

/// Number of one partition log *incarnation*: a topic that is deleted and created again gets a new one, so that old
/// rows can never be read under the new topic.
pub type PlogId = u64;

/// One record batch on its way into a log: the client's bytes with offsets and epoch already set.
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

/// What is stored of a log. Offsets are half open: `[log_start, end)`.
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

/// A contiguous run of one log's batches, described together. Batches below the log start do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub first_offset: i64,
    pub last_offset: i64,
    pub bytes: u64,
    /// Largest timestamp in the run, ms since 1970; −1 if there is none.
    pub max_timestamp: i64,
}

/// How long the data of a log is expected to live. Logs of one class share files. A file whose data dies at about the
/// same time is given back as a whole; of others, the rest must be copied first. Changing the class affects only what is
/// written later.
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

/// Batches handed to a reader, in offset order, whole, shared and not copied where the store can.
#[derive(Debug, Default, Clone)]
pub struct ReadChunk {
    pub batches: Vec<Bytes>,
    /// Sum of the lengths in `batches`.
    pub bytes: usize,
}

/// Answer of [`Plog::read_tail`].
#[derive(Debug)]
pub enum TailRead {
    /// All that can be read is in memory, and this is it (possibly nothing, at the end of the log).
    Hit(ReadChunk),
    /// `from` lies before the in-memory tail: use [`Plog::read`], which may block on the disk.
    Below,
}

/// Limits of a read.
#[derive(Debug, Clone, Copy)]
pub struct ReadSpec {
    /// First offset wanted: the read starts with the batch that contains it, or the next one after a gap.
    pub from: i64,
    /// Only batches whose last offset is below this one (high watermark, last stable offset or log end).
    pub until: i64,
    pub max_bytes: usize,
    /// Return the first batch even if it alone is larger than `max_bytes` (KIP-74).
    pub at_least_one: bool,
    /// The reader copies the log to another place. What it finds on the disk does not stay in the page cache, where it would
    /// push out what consumers read.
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
        // The next open removes a leftover.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// A log and an offset in it.
pub type ScrubPosition = (PlogId, i64);

/// Operations on a store's files. The in-memory store has none.
pub trait StoreFiles: Send + Sync {
    /// What reads and [`StoreFiles::scrub`] have found and is not repaired yet. Never blocks.
    fn damage(&self) -> Vec<Damage>;
    /// Rewrites the damaged extent, taking unreadable batches from `copies`, whose checksums the caller has verified.
    /// Succeeds without copies if the batches have been deleted or are readable again.
    fn repair(&self, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError>;
    /// Verifies about `max_bytes` from `from` on. Returns the bytes read, and where to continue unless that was all.
    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<(u64, Option<ScrubPosition>), StoreError>;
    /// Set once RocksDB's own rows have failed a checksum. The next open verifies them and refuses the store.
    fn index_damage(&self) -> Option<StoreError>;
    /// Creates a consistent copy of all durable data from hard links. At most one exists at a time.
    fn snapshot(&self) -> Result<Snapshot, StoreError>;
}

/// Told about a log's progress by the committer thread. Calls are short and never block.
pub trait Observer: Send + Sync {
    /// Every append below `end` is durable. Called at most once per commit group, never with a lower `end` than before
    /// unless the log was truncated.
    fn durable(&self, end: i64);
    /// The store is poisoned; appends above the last `durable` call have an unknown fate.
    fn failed(&self, error: &StoreError);
}

/// One open partition log.
///
/// Writes of one log (`append`, `truncate`, `set_log_start`, `delete`) are ordered by the caller: it holds its own
/// lock around the choice of offsets and the call. They enter the committer's queue and return at once; memory is
/// bounded by the request budget that the caller holds until [`Observer::durable`].
pub trait Plog: Send + Sync {
    fn id(&self) -> PlogId;
    fn bounds(&self) -> Bounds;
    /// Queues a batch. `base_offset` must be at or after the log's end (gaps are allowed: compaction, replication).
    fn append(&self, batch: Batch) -> Result<(), StoreError>;
    /// Like [`Plog::append`], but may use a quarter of the reserve on a full disk. For offset commits.
    fn append_from_reserve(&self, batch: Batch) -> Result<(), StoreError> {
        self.append(batch)
    }
    /// Removes every batch whose last offset is at or above `to`; returns when that is durable.
    fn truncate(&self, to: i64) -> Result<(), StoreError>;
    /// Moves the log start up; offsets below it are never served again, their space returns later. With `offset`
    /// beyond the end the log becomes empty and continues there. Durable before the next acknowledged append.
    fn set_log_start(&self, offset: i64) -> Result<(), StoreError>;
    /// Forgets the log and everything in it. Durable before the next acknowledged append of any log.
    fn delete(&self) -> Result<(), StoreError>;
    fn set_class(&self, class: RetentionClass);
    /// Whether what is appended from now on is a copy of what others hold and serve: then it does not stay in the page cache.
    fn set_copy(&self, copy: bool);
    /// What [`Plog::set_copy`] said last; false after a restart.
    fn is_copy(&self) -> bool;

    /// Reads from memory only; never blocks.
    fn read_tail(&self, spec: ReadSpec) -> TailRead;
    /// Reads from wherever the batches are; may block on the disk.
    fn read(&self, spec: ReadSpec) -> Result<ReadChunk, StoreError>;
    /// Batch descriptions from the first batch with `last_offset >= from`, at most `limit`; may block.
    fn index(&self, from: i64, limit: usize) -> Result<Vec<BatchMeta>, StoreError>;
    /// Offset-ordered extents from the one that contains `from`, at most `limit`; the last ones may still be in
    /// memory only. May block.
    fn extents(&self, from: i64, limit: usize) -> Result<Vec<Extent>, StoreError>;
    /// The batches that are in the journal and not yet moved into the store, in order. What [`Derive`] has not seen
    /// yet: fold them over the persisted rows to get the state of the log's end. Take the tail first and read the rows
    /// then: what moves in between is seen twice, never missed.
    fn tail(&self) -> Vec<Bytes>;
}

/// Folds the batches of a full journal segment into small rows that are stored together with the mark that the
/// segment is done, so that a restart needs the rows and the remaining tail only. Must be pure and repeatable: after
/// a crash it may see the same batches again.
pub trait Derive: Send + Sync {
    /// `batches` are all batches of `plog` in the segment, in offset order; `rows` reads what is stored so far.
    fn derive(&self, plog: PlogId, batches: &[Bytes], rows: &dyn Kv, out: &mut KvBatch) -> Result<(), StoreError>;
}

/// All partition logs of one data directory: one journal, one committer, one sync for many partitions.
pub trait LogStore: Send + Sync {
    /// Opens a log, new or existing, and registers who is told about its progress.
    fn open(&self, id: PlogId, class: RetentionClass, observer: Arc<dyn Observer>)
    -> Result<Arc<dyn Plog>, StoreError>;
    /// Logs that exist in the directory, open or not.
    fn plogs(&self) -> Result<Vec<PlogId>, StoreError>;
    /// Small rows that belong to the logs (producer state, epochs). Keys start with a tag byte of the owner.
    fn rows(&self) -> Arc<dyn Kv>;
    /// Returns when everything queued before is durable.
    fn sync(&self) -> Result<(), StoreError>;
    /// Whether appends are refused because the disk is full. Never blocks.
    fn is_full(&self) -> bool;
    /// Space of the directory's file system and of the store in it, in bytes.
    fn usage(&self) -> Usage;
    /// Counters and gauges for metrics.
    fn stats(&self) -> StoreStats;
    /// Makes everything durable, leaves the clean-shutdown mark and stops. Later calls answer `Closed`.
    fn close(&self) -> Result<(), StoreError>;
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
    /// Memory that batches in the tail hold.
    pub tail_memory: u64,
}

/// When a write counts as durable (setting `flush.policy`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FlushPolicy {
    /// After `fdatasync` (group commit over all partitions).
    #[default]
    Sync,
    /// After the write call: survives a killed process, not a power cut. Kafka's default behaviour.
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
