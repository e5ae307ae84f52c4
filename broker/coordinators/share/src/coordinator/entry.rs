//! The coordinator's copy of one share partition's state.

use crate::range_map::RangeMap;
use crate::state::{ShareState, StateBatch, Stored};

#[derive(Debug, Clone)]
pub struct Entry {
    /// Has no batches.
    pub summary: ShareState,
    pub batches: RangeMap<Stored>,
    pub snapshot_epoch: i32,
    /// What has changed since the snapshot, and in how many updates.
    pub changes: RangeMap<Stored>,
    pub updates: usize,
}

impl Entry {
    pub fn new(snapshot_epoch: i32, mut state: ShareState) -> Entry {
        let mut batches = RangeMap::default();
        merge(&mut batches, &std::mem::take(&mut state.batches));
        Entry { summary: state, batches, snapshot_epoch, changes: RangeMap::default(), updates: 0 }
    }

    pub fn state(&self) -> ShareState {
        ShareState { batches: self.batches.spans().to_vec(), ..self.summary }
    }

    /// As [`ShareState::end_offset`].
    pub fn end_offset(&self) -> i64 {
        let batches_end = self.batches.spans().last().map(|span| span.last + 1);
        batches_end.into_iter().fold(self.summary.start_offset, i64::max)
    }

    /// Only moves forward, so a write that is repeated or arrives late undoes nothing.
    pub fn update(&mut self, change: &ShareState) {
        if (change.end_offset(), change.last_record_epoch) > (self.end_offset(), self.summary.last_record_epoch) {
            self.summary.last_record_epoch = change.last_record_epoch;
        }

        let summary = &mut self.summary;
        summary.leader_epoch = summary.leader_epoch.max(change.leader_epoch);
        if !change.epoch_starts.is_empty() {
            summary.epoch_starts = change.epoch_starts;
        }
        if change.start_offset >= summary.start_offset || change.start_offset < 0 {
            summary.start_offset = summary.start_offset.max(change.start_offset);
            summary.delivery_complete_count = change.delivery_complete_count;
        }
        for map in [&mut self.batches, &mut self.changes] {
            merge(map, &change.batches);
            map.trim(summary.start_offset);
        }
        self.updates += 1;
    }
}

/// Gives each offset the later of its two states.
fn merge(map: &mut RangeMap<Stored>, batches: &[StateBatch]) {
    // A leader sends its batches sorted, which makes them one chunk.
    for sorted in batches.chunk_by(|a, b| a.last < b.first) {
        let edits = sorted.iter().flat_map(|batch| {
            map.pieces(batch.first, batch.last)
                .filter(|piece| piece.value.is_none_or(|old| old.progress() < batch.value.progress()))
                .map(|piece| piece.with(batch.value))
        });
        let edits = Vec::from_iter(edits);
        map.overlay(&edits);
    }
}
