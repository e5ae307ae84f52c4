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
    /// Made for one batch that is larger than a segment, or small for a quick start: not used again.
    pub single_use: bool,
}

/// A log that a segment has frames of.
pub(crate) struct Touched {
    pub log: Arc<Log>,
    /// Entries of the log's tail up to and including this number (if any) are in this segment or an earlier one.
    pub last_no: Option<u64>,
    /// End of the log after the segment's last frame of it.
    pub end: i64,
}

/// A segment that is being written, or waits to be ingested.
pub(crate) struct Segment {
    pub source: SegmentFile,
    pub number: u64,
    /// Number of the group after the last one in it.
    pub next_group: u64,
    pub position: u64,
    /// Memory held by its batches.
    pub memory: u64,
    pub touched: HashMap<PlogId, Touched>,
    /// A log was deleted and made again within the segment: the earlier incarnations.
    pub gone: Vec<Arc<Log>>,
}

impl Segment {
    pub(crate) fn empty(source: SegmentFile, number: u64, next_group: u64) -> Self {
        Segment { source, number, next_group, position: 0, memory: 0, touched: HashMap::new(), gone: Vec::new() }
    }

    /// Notes that the segment has a frame of `log`.
    pub(crate) fn touch(&mut self, log: &Arc<Log>, no: Option<u64>, end: Option<i64>) {
        let touched = self.touched.entry(log.id).or_insert_with(|| Touched { log: log.clone(), last_no: None, end: 0 });
        if !Arc::ptr_eq(&touched.log, log) {
            self.gone.push(std::mem::replace(&mut touched.log, log.clone()));
            touched.last_no = None;
        }
        touched.last_no = no.or(touched.last_no);
        touched.end = end.unwrap_or(touched.end);
    }
}
