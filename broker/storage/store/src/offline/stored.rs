//! The logs and batches that an offline reader lists.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::api::{BatchMeta, PlogId, RetentionClass};
use crate::rows::{FileId, MERGED, Place};

/// A batch that the store holds or should hold.
#[derive(Debug, Clone)]
pub struct StoredBatch {
    pub meta: BatchMeta,
    pub(super) source: Source,
}

impl StoredBatch {
    /// Whether the batch is in a file that the cleaner or a merge wrote.
    pub fn is_rewritten(&self) -> bool {
        matches!(self.source, Source::Extent((_, MERGED..), _) | Source::Scanned(MERGED..))
    }
}

#[derive(Debug, Clone)]
pub(super) enum Source {
    /// In a data file that RocksDB has open.
    Extent(FileId, Option<Place>),
    /// In the scanned data file with this number.
    Scanned(u64),
    Journal(Box<Frame>),
}

#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub segment: Arc<Path>,
    pub body: Bytes,
    pub is_intact: bool,
}

#[derive(Debug, Clone)]
pub struct StoredLog {
    pub class: RetentionClass,
    pub start: i64,
    /// The highest end that is known.
    pub end: i64,
    /// In offset order.
    pub batches: Vec<StoredBatch>,
}

impl StoredLog {
    pub(super) fn new(class: RetentionClass, start: i64) -> StoredLog {
        StoredLog { class, start, end: start, batches: Vec::new() }
    }
}

pub(super) type Logs = BTreeMap<PlogId, StoredLog>;
