//! One attempt to repair a partition: asks each other replica in turn for the batches of each damaged extent.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{LogDir, PartitionKey};
use millrace_metadata::NodeId;
use millrace_records::BatchView;
use millrace_store::{Damage, PlogId, StoreError};

use crate::log_validity::can_repair_with;

#[derive(Clone)]
pub struct DamagedExtent {
    pub(super) dir: Arc<LogDir>,
    pub key: PartitionKey,
    pub damage: Damage,
}

/// A read from another replica, leader or follower.
#[derive(Debug, Clone, Copy)]
pub struct RepairFetch {
    pub source: NodeId,
    pub key: PartitionKey,
    pub offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The damage is repaired, or a later attempt may repair it.
    Progress,
    /// No replica can read the offsets of some extent.
    NoCopy,
    /// Another replica is intact at the damaged offsets of this log, but has other batches.
    Recopy(PlogId),
}

/// The search for the batches of one extent.
#[derive(Default)]
struct Search {
    /// Index of the current source.
    source: usize,
    /// The current source has been asked for all offsets below this one.
    next_offset: i64,
    is_source_damaged: bool,
    has_intact_source: bool,
    has_unreachable_source: bool,
    copies: Vec<Bytes>,
}

pub struct RepairAttempt {
    pub(super) key: PartitionKey,
    pub(super) outcome: Outcome,
    sources: Vec<NodeId>,
    extents: VecDeque<DamagedExtent>,
    search: Search,
}

impl RepairAttempt {
    pub(super) fn new(key: PartitionKey, extents: Vec<DamagedExtent>, sources: Vec<NodeId>) -> RepairAttempt {
        RepairAttempt { key, outcome: Outcome::Progress, sources, extents: extents.into(), search: Search::default() }
    }

    /// `None` once the attempt has ended.
    pub fn next_fetch(&self) -> Option<RepairFetch> {
        let source = *self.sources.get(self.search.source)?;
        // The log start offset may lie inside a batch, so ask for its last offset.
        let mut offsets = self.extents.front()?.damage.batches.iter().map(|batch| batch.last_offset);
        let offset = offsets.find(|offset| *offset >= self.search.next_offset)?;
        Some(RepairFetch { source, key: self.key, offset })
    }

    /// The source did not respond to [`RepairAttempt::next_fetch`], or does not serve the partition at the moment.
    pub fn failed(&mut self) {
        self.search.has_unreachable_source = true;
        self.next_source();
    }

    /// Takes the response to [`RepairAttempt::next_fetch`], which is empty if the source lacks the offset or cannot
    /// read it. Returns the damage that it repaired. Blocks on disk.
    pub fn fetched(&mut self, mut records: Bytes) -> Option<Damage> {
        let offset = self.next_fetch()?.offset;
        let extent = self.extents.front()?;
        while let Some((copy, last_offset)) = split_batch(&mut records) {
            self.search.next_offset = last_offset + 1;
            if extent.damage.batches.iter().any(|batch| can_repair_with(batch, &copy)) {
                self.search.copies.push(copy);
            }
        }
        if self.search.next_offset <= offset {
            self.search.is_source_damaged = true;
            self.search.next_offset = offset + 1;
        }
        if self.next_fetch().is_some() {
            return None;
        }

        self.search.has_intact_source |= !self.search.is_source_damaged;
        match extent.dir.files().map(|files| files.repair(&extent.damage, &self.search.copies)) {
            Some(Ok(())) => return self.next_extent(),
            Some(Err(StoreError::Corrupt { .. })) => self.next_source(),
            Some(Err(_)) | None => self.extents.clear(),
        }
        None
    }

    fn next_source(&mut self) {
        self.search.source += 1;
        self.search.next_offset = 0;
        self.search.is_source_damaged = false;
        if self.search.source < self.sources.len() {
            return;
        }

        let Search { has_intact_source, has_unreachable_source, .. } = self.search;
        let Some(damage) = self.next_extent() else { return };
        if has_intact_source && self.outcome != Outcome::NoCopy {
            self.outcome = Outcome::Recopy(damage.log);
        } else if !has_unreachable_source {
            self.outcome = Outcome::NoCopy;
        }
        if has_unreachable_source {
            // Each further extent would wait for the same timeout.
            self.extents.clear();
        }
    }

    /// Returns the damage of the extent that was current.
    fn next_extent(&mut self) -> Option<Damage> {
        self.search = Search::default();
        self.extents.pop_front().map(|extent| extent.damage)
    }
}

/// The next whole batch with a valid checksum, and its last offset.
fn split_batch(records: &mut Bytes) -> Option<(Bytes, i64)> {
    let size = BatchView::new(records)?.size()?;
    let last_offset = BatchView::new(records.get(..size)?).filter(BatchView::crc_matches)?.last_offset();
    Some((records.split_to(size), last_offset))
}
