//! A journal segment, and the logs that have frames in it.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::api::{PlogId, RetentionClass};
use crate::disk::io::JournalFile;
use crate::log_state::Log;
use crate::options::{LARGE_BATCH, TAIL_ENTRY_COST};

/// Writing once pays if at least this percentage of a segment's batch bytes need no copy. The others stay in the file as dead
/// bytes.
const WRITE_ONCE_PERCENT: u64 = 80;

pub(crate) struct SegmentFile {
    pub path: PathBuf,
    pub file: Arc<dyn JournalFile>,
    pub usage: FileUsage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileUsage {
    /// Overwritten after its batches are copied into RocksDB.
    Recycled,
    /// Sized for one oversized batch or for a quick first start, and deleted after its batches are copied.
    Single,
    /// Has each large batch in an SST block, and can become a data file.
    WriteOnce,
    /// A write-once file of an earlier run or a failed ingestion. RocksDB may have it, so it must not change.
    ReadOnly,
}

/// A log that has frames in a segment.
pub(crate) struct SegmentLog {
    pub log: Arc<Log>,
    /// Tail entries up to and including this sequence number are in this segment or an earlier one.
    pub last_seq: Option<u64>,
    /// The log end after its last frame in the segment.
    pub end: i64,
    /// The sequence number and position of each batch that is in an SST block, in order.
    pub blocks: Vec<(u64, u64)>,
}

/// A segment that is being written, or waits to be ingested.
pub(crate) struct Segment {
    pub source: SegmentFile,
    pub number: u64,
    /// Number of the group after the last one in it.
    pub next_group: u64,
    pub position: u64,
    /// Bytes of memory that its batches hold.
    pub memory: u64,
    pub batch_bytes: u64,
    /// The bytes of large batches, by retention class.
    pub large_bytes: [u64; RetentionClass::ALL.len()],
    pub touched: HashMap<PlogId, SegmentLog>,
    /// Earlier incarnations of logs that were deleted and recreated within the segment.
    pub deleted: Vec<Arc<Log>>,
}

impl Segment {
    pub(crate) fn empty(source: SegmentFile, number: u64, next_group: u64) -> Self {
        Segment {
            source,
            number,
            next_group,
            position: 0,
            memory: 0,
            batch_bytes: 0,
            large_bytes: Default::default(),
            touched: HashMap::new(),
            deleted: Vec::new(),
        }
    }

    /// Records that the segment has a frame of `log`.
    pub(crate) fn touch(&mut self, log: &Arc<Log>, seq: Option<u64>, end: Option<i64>) -> &mut SegmentLog {
        let new = || SegmentLog { log: log.clone(), last_seq: None, end: 0, blocks: Vec::new() };
        let touched = self.touched.entry(log.id).or_insert_with(new);
        if !Arc::ptr_eq(&touched.log, log) {
            self.deleted.push(std::mem::replace(&mut touched.log, log.clone()));
            touched.last_seq = None;
            touched.blocks.clear();
        }
        touched.last_seq = seq.or(touched.last_seq);
        touched.end = end.unwrap_or(touched.end);
        touched
    }

    /// Records a batch of `log` that ends before offset `end`, and the position of its SST block.
    pub(crate) fn append(&mut self, log: &Arc<Log>, seq: u64, len: usize, end: i64, block: Option<u64>) {
        self.memory += len as u64 + TAIL_ENTRY_COST;
        self.batch_bytes += len as u64;
        if len >= LARGE_BATCH {
            self.large_bytes[log.class() as usize] += len as u64;
        }
        self.touch(log, Some(seq), Some(end)).blocks.extend(block.map(|position| (seq, position)));
    }

    /// Whether it pays to keep the segment as a data file for the sake of `bytes` of its batches.
    pub(crate) fn is_worth_keeping(&self, bytes: u64) -> bool {
        bytes > 0 && bytes * 100 >= self.batch_bytes * WRITE_ONCE_PERCENT
    }

    /// Whether the next segment should be write-once, assuming that it gets similar batches.
    pub(crate) fn predicts_write_once(&self) -> bool {
        self.large_bytes.iter().any(|bytes| self.is_worth_keeping(*bytes))
    }
}
