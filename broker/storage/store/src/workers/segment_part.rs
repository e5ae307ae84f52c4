//! One log's share of a sealed segment, from the tail to its rows.

use std::ops::Range;
use std::sync::Arc;

use crate::api::{Batch, BatchMeta, RetentionClass};
use crate::core::Core;
use crate::journal::segment::{Segment, SegmentLog};
use crate::log_state::Log;
use crate::rows::{Head, Place};

pub(super) struct Part {
    pub log: Arc<Log>,
    last_seq: Option<u64>,
    end: i64,
    class: RetentionClass,
    /// The class of the data file that gets the batches.
    pub file_class: RetentionClass,
    /// All of them, for [`crate::api::Derive`].
    pub batches: Vec<Batch>,
    /// For each batch, its index in [`Segment::slots`]. Empty unless the segment is write-once.
    slots: Vec<usize>,
    /// The index of the first live batch. Only live batches go into RocksDB.
    live_from: usize,
    /// All batches are copies, which no consumer is about to read from this broker.
    pub copied: bool,
    pub is_deleted: bool,
    /// The batches that were live when the data file was written, and their places in it.
    pub written: Vec<(BatchMeta, Place)>,
}

impl Part {
    /// The segment's batches by log, in key order, without logs that have been deleted since.
    pub(super) fn all(core: &Core, segment: &Segment) -> Vec<Part> {
        let mut parts: Vec<Part> = segment.touched.values().map(Part::new).collect();
        parts.sort_unstable_by_key(|part| part.log.id);
        for part in &mut parts {
            part.refresh(core, segment);
        }
        parts.retain(|part| !part.is_deleted);
        parts
    }

    fn new(touched: &SegmentLog) -> Part {
        Part {
            log: touched.log.clone(),
            last_seq: touched.last_seq,
            end: touched.end,
            class: touched.log.class(),
            file_class: touched.log.class(),
            batches: Vec::new(),
            slots: Vec::new(),
            live_from: 0,
            copied: false,
            is_deleted: false,
            written: Vec::new(),
        }
    }

    pub(super) fn live(&self) -> &[Batch] {
        &self.batches[self.live_from..]
    }

    /// The indexes of the live batches in [`Segment::slots`].
    pub(super) fn live_slots(&self) -> &[usize] {
        self.slots.get(self.live_from..).unwrap_or_default()
    }

    /// The part of `written` that is still live. A log loses batches only at its start and its end.
    pub(super) fn still_live(&self) -> Range<usize> {
        let Some(first) = self.live().first() else { return 0..0 };
        let start = self.written.partition_point(|(batch, _)| batch.last_offset < first.last_offset);
        start..start + self.live().len()
    }

    /// Collects the segment's batches that are still in the tail.
    pub(super) fn refresh(&mut self, core: &Core, segment: &Segment) {
        let state = &*self.log.state.lock();
        let in_segment = state.tail.iter().take_while(|e| self.last_seq.is_some_and(|last| e.seq <= last));
        self.copied = in_segment.clone().all(|e| e.copied);

        let slots = segment.touched.get(&self.log.id).map_or(&[][..], |touched| &touched.slots);
        self.slots = in_segment.clone().map(|e| find_slot(slots, e.seq)).collect::<Option<_>>().unwrap_or_default();
        self.batches = in_segment.map(|e| e.batch.clone()).collect();
        self.live_from = self.batches.partition_point(|b| b.last_offset < state.durable_start);

        // A crash may undo the truncation, but can restore only what RocksDB has, so the log must end there.
        if let Some(truncation) = core.truncation_of(self.log.id) {
            self.end = self.end.min(truncation.end.max(truncation.stored));
        }
        self.is_deleted = state.durably_deleted;
    }

    /// The log's head row after this part is ingested.
    pub(super) fn head(&self, core: &Core) -> Head {
        let state = self.log.state.lock();
        let before = state.head(self.class, core.truncation_of(self.log.id));
        Head {
            end: self.end,
            stored_end: self.stored_end(before.stored_end),
            stored_bytes: before.stored_bytes + self.bytes_from(state.log_start),
            ..before
        }
    }

    fn stored_end(&self, before: i64) -> i64 {
        self.batches.last().map_or(before, |b| b.last_offset + 1)
    }

    fn bytes_from(&self, offset: i64) -> u64 {
        self.live().iter().filter(|b| b.last_offset >= offset).map(|b| b.bytes.len() as u64).sum()
    }

    /// Removes the part from the tail once its rows are durable. The log may have been truncated or its start offset
    /// advanced since. A truncation corrects the rows itself afterwards, because it waits for the catalogue lock.
    pub(super) fn finish(self, freed: &mut u64) {
        let state = &mut *self.log.state.lock();
        if let Some(last_seq) = self.last_seq {
            let before = state.tail.len();
            state.pop_stored(last_seq);
            let popped = before - state.tail.len();
            *freed += self.batches.iter().take(popped).map(|b| b.bytes.len() as u64).sum::<u64>();
        }
        state.stored_bytes += self.bytes_from(state.log_start);
        state.stored_end = self.stored_end(state.stored_end).min(state.end);
        state.head_end = self.end;
    }
}

fn find_slot(slots: &[(u64, usize)], seq: u64) -> Option<usize> {
    let at = slots.binary_search_by_key(&seq, |(seq, _)| *seq).ok()?;
    Some(slots[at].1)
}
