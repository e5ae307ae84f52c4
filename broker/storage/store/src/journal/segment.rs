//! A journal segment, and the logs that have frames in it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::placement::Placement;
use crate::api::{PlogId, RetentionClass};
use crate::disk::io::JournalFile;
use crate::log_state::Log;
use crate::options::TAIL_ENTRY_COST;
use crate::rows::Slot;

/// Writing once pays if at least this percentage of a segment's batch bytes need no copy. The others stay in the file as dead
/// bytes.
const WRITE_ONCE_PERCENT: u64 = 80;
/// The batches of a further retention class stay in the file if they exceed this percentage. Their expiry can cause
/// one merge of the file.
const SHARING_PERCENT: u64 = 10;

pub(crate) struct SegmentFile {
    pub path: PathBuf,
    pub file: Arc<dyn JournalFile>,
    pub usage: FileUsage,
    /// The bytes from here on are zeroes.
    pub written: u64,
    /// The number of erasures that had begun when the file came into use.
    pub erasures: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileUsage {
    /// Overwritten after its batches are copied into RocksDB.
    Recycled,
    /// Sized for one oversized batch or for a quick first start, and deleted after its batches are copied.
    Single,
    /// Has each batch that stays in an SST block, and can become a data file.
    WriteOnce,
    /// A write-once file of an earlier run or a failed ingestion. RocksDB may have it, so it must not change.
    /// Also a segment with holes for which the disk has no space.
    ReadOnly,
}

/// A log that has frames in a segment.
pub(crate) struct SegmentLog {
    pub log: Arc<Log>,
    /// Tail entries up to and including this sequence number are in this segment or an earlier one.
    pub last_seq: Option<u64>,
    /// The log end after its last frame in the segment.
    pub end: i64,
    /// The sequence number of each batch, in order, and its index in [`Segment::slots`].
    pub slots: Vec<(u64, usize)>,
}

/// A batch in a write-once segment.
#[derive(Clone, Copy)]
pub(crate) struct SegmentBatch {
    pub slot: Slot,
    pub size: u32,
    /// It is in an SST block, so it needs no copy.
    pub stays: bool,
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
    pub placement: Placement,
    /// The bytes of the batches that would stay in a write-once segment, by retention class.
    pub staying_bytes: [u64; RetentionClass::ALL.len()],
    /// Empty unless the segment is write-once.
    pub slots: Vec<SegmentBatch>,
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
            placement: Placement::LargeBatches,
            staying_bytes: Default::default(),
            slots: Vec::new(),
            touched: HashMap::new(),
            deleted: Vec::new(),
        }
    }

    /// Records that the segment has a frame of `log`.
    pub(crate) fn touch(&mut self, log: &Arc<Log>, seq: Option<u64>, end: Option<i64>) -> &mut SegmentLog {
        let touched = self.touched.entry(log.id).or_insert_with(|| SegmentLog {
            log: log.clone(),
            last_seq: None,
            end: 0,
            slots: Vec::new(),
        });
        if !Arc::ptr_eq(&touched.log, log) {
            self.deleted.push(std::mem::replace(&mut touched.log, log.clone()));
            touched.last_seq = None;
            touched.slots.clear();
        }
        debug_assert!(seq.is_none() || touched.last_seq < seq, "a log's appends reach the journal in order");
        touched.last_seq = seq.or(touched.last_seq);
        touched.end = end.unwrap_or(touched.end);
        touched
    }

    /// Records a batch of `log` that ends before offset `end`, and its slot in a write-once segment.
    pub(crate) fn append(&mut self, log: &Arc<Log>, seq: u64, len: usize, end: i64, stays: bool, slot: Option<Slot>) {
        self.memory += len as u64 + TAIL_ENTRY_COST;
        self.batch_bytes += len as u64;
        if stays {
            self.staying_bytes[log.class() as usize] += len as u64;
        }

        let index = slot.map(|_| (seq, self.slots.len()));
        self.slots.extend(slot.map(|slot| SegmentBatch { slot, size: len as u32, stays }));
        self.touch(log, Some(seq), Some(end)).slots.extend(index);
    }

    /// Whether it pays to keep the segment as a data file for the sake of `bytes` of its batches.
    pub(crate) fn is_worth_keeping(&self, bytes: u64) -> bool {
        bytes > 0 && bytes * 100 >= self.batch_bytes * WRITE_ONCE_PERCENT
    }

    /// The classes whose batches would stay in the file, the largest first. Only with `may_share` are there several.
    pub(crate) fn classes_in_place(&self, may_share: bool) -> Vec<RetentionClass> {
        let mut classes = RetentionClass::ALL.to_vec();
        classes.sort_by_key(|class| Reverse(self.staying_bytes[*class as usize]));

        let first = classes[0];
        classes.retain(|class| *class == first || (may_share && self.can_share_file(first, *class)));
        classes
    }

    fn can_share_file(&self, first: RetentionClass, class: RetentionClass) -> bool {
        // Without an index, salvage trusts compacted batches only in a file of their own class.
        let is_compacted = [first, class].contains(&RetentionClass::Compact);
        !is_compacted && self.staying_bytes[class as usize] * 100 > self.batch_bytes * SHARING_PERCENT
    }

    /// Whether the next segment should be write-once, assuming that it gets similar batches.
    pub(crate) fn predicts_write_once(&self, may_share: bool) -> bool {
        let classes = self.classes_in_place(may_share).into_iter();
        self.is_worth_keeping(classes.map(|class| self.staying_bytes[class as usize]).sum())
    }
}
