//! A journal segment, and the logs that have frames in it.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::api::PlogId;
use crate::disk::io::JournalFile;
use crate::log_state::Log;

pub(crate) struct SegmentFile {
    pub path: PathBuf,
    pub file: Arc<dyn JournalFile>,
    /// Sized for one oversized batch or for a quick first start, and therefore not recycled.
    pub single_use: bool,
}

/// A log that has frames in a segment.
pub(crate) struct SegmentLog {
    pub log: Arc<Log>,
    /// Tail entries up to and including this sequence number are in this segment or an earlier one.
    pub last_seq: Option<u64>,
    /// The log end after its last frame in the segment.
    pub end: i64,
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
    pub touched: HashMap<PlogId, SegmentLog>,
    /// Earlier incarnations of logs that were deleted and recreated within the segment.
    pub deleted: Vec<Arc<Log>>,
}

impl Segment {
    pub(crate) fn empty(source: SegmentFile, number: u64, next_group: u64) -> Self {
        Segment { source, number, next_group, position: 0, memory: 0, touched: HashMap::new(), deleted: Vec::new() }
    }

    /// Records that the segment has a frame of `log`.
    pub(crate) fn touch(&mut self, log: &Arc<Log>, seq: Option<u64>, end: Option<i64>) {
        let touched =
            self.touched.entry(log.id).or_insert_with(|| SegmentLog { log: log.clone(), last_seq: None, end: 0 });
        if !Arc::ptr_eq(&touched.log, log) {
            self.deleted.push(std::mem::replace(&mut touched.log, log.clone()));
            touched.last_seq = None;
        }
        touched.last_seq = seq.or(touched.last_seq);
        touched.end = end.unwrap_or(touched.end);
    }
}
