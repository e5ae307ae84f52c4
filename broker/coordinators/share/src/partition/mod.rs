//! A share partition: which records of one partition one group has been given, and what became of them
//! (`SharePartition.java`). It has no clock or I/O. Times are in ms on a monotonic clock.

mod acknowledge;
mod acquire;
mod delivery;

pub use acknowledge::AcknowledgementBatch;
pub use acquire::{Acquired, Demand};
pub use delivery::Owner;

use crate::range_map::{MAX_OFFSET, RangeMap, Span};
use crate::rules::Rules;
use crate::state::{ShareState, Stored};
use delivery::{Delivery, Phase};

/// Records that wait for the dead-letter topic: their delivery count, and whether a consumer rejected them.
pub type DeadLetters = Span<(i16, bool)>;

#[derive(Debug)]
pub struct SharePartition {
    state_epoch: i32,
    leader_epoch: i32,
    /// The first offset that is not finished.
    start_offset: i64,
    /// From the start offset on. An offset without a value has not been delivered.
    records: RangeMap<Delivery>,
    /// The changes that no write has taken yet.
    unwritten: RangeMap<Stored>,
    /// Counts the changes that must be stored, and those of them that a write has taken.
    version: u64,
    taken_version: u64,
}

impl SharePartition {
    /// Continues from the stored state, which must have a start offset. Records that were locked are available again.
    pub fn load(state: &ShareState, rules: &Rules) -> SharePartition {
        let mut records = RangeMap::default();
        records.overlay(
            &state.batches.iter().map(|batch| batch.with(Delivery::restore(batch, rules))).collect::<Vec<_>>(),
        );
        let mut partition = SharePartition {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            records,
            unwritten: RangeMap::default(),
            version: 0,
            taken_version: 0,
        };

        partition.advance(state.start_offset);
        partition
    }

    pub fn start_offset(&self) -> i64 {
        self.start_offset
    }

    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// Increases with each change that must be stored.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Requests a write even if nothing has changed.
    pub fn touch(&mut self) {
        self.version += 1;
    }

    pub fn needs_write(&self) -> bool {
        self.version > self.taken_version
    }

    /// The changes since the last call, and the version that is durable once they are. The caller must store each write
    /// before the next, or drop the partition. It also adds the history of the log.
    pub fn take_write(&mut self) -> Option<(u64, ShareState)> {
        if !self.needs_write() {
            return None;
        }

        self.taken_version = self.version;
        let finished: i64 = self.records.spans().iter().filter(|span| span.value.is_finished()).map(Span::count).sum();
        let write = ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: finished.try_into().unwrap_or(i32::MAX),
            batches: std::mem::take(&mut self.unwritten).spans().to_vec(),
            ..ShareState::default()
        };
        Some((self.version, write))
    }

    /// Where the next read starts; `None` while the in-flight limit allows no delivery.
    pub fn next_offset(&self, rules: &Rules) -> Option<i64> {
        let deliverable = self.records.pieces(self.start_offset, MAX_OFFSET).find(|piece| match piece.value {
            Some(delivery) => delivery.phase == Phase::Available,
            None => piece.first < self.window_end(rules),
        });
        deliverable.map(|piece| piece.first)
    }

    /// When the first lock expires.
    pub fn next_deadline(&self) -> Option<i64> {
        self.records.spans().iter().filter_map(|span| Some(span.value.lock()?.1)).min()
    }

    /// Releases the records whose locks have expired.
    pub fn expire(&mut self, rules: &Rules, now_ms: i64) {
        self.release_where(rules, |_, deadline_ms| deadline_ms <= now_ms);
    }

    /// Releases the records of a session that has ended.
    pub fn release_all(&mut self, owner: Owner, rules: &Rules) {
        self.release_where(rules, |holder, _| holder == owner);
    }

    /// Gives up the records that retention or DeleteRecords has removed.
    pub fn follow_log_start(&mut self, log_start_offset: i64) {
        if log_start_offset > self.start_offset {
            self.advance(log_start_offset);
            self.touch();
        }
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.records.spans().iter().filter_map(|span| match span.value.phase {
            Phase::Archiving { was_rejected } => Some(span.with((span.value.count, was_rejected))),
            _ => None,
        })
    }

    /// Archives dead letters that have been written. `written` must be sorted.
    pub fn archive(&mut self, written: &[DeadLetters]) {
        let pieces = written.iter().flat_map(|span| self.records.pieces(span.first, span.last));
        let edits: Vec<_> = pieces.filter_map(|piece| Some(piece.with(piece.value?.end(Phase::Archived)))).collect();
        self.apply(&edits);
    }

    /// No record from this offset on starts a new delivery.
    fn window_end(&self, rules: &Rules) -> i64 {
        self.start_offset.saturating_add(rules.max_in_flight.into())
    }

    fn release_where(&mut self, rules: &Rules, condition: impl Fn(Owner, i64) -> bool) {
        let spans = self
            .records
            .spans()
            .iter()
            .filter(|span| span.value.lock().is_some_and(|(owner, at)| condition(owner, at)));
        self.apply(&spans.map(|span| span.with(span.value.released(rules))).collect::<Vec<_>>());
    }

    /// `edits` must be sorted and disjoint.
    fn apply(&mut self, edits: &[Span<Delivery>]) {
        self.records.overlay(edits);
        let stored: Vec<_> = edits.iter().filter_map(|edit| Some(edit.with(edit.value.stored()?))).collect();
        if !stored.is_empty() {
            self.unwritten.overlay(&stored);
            self.advance(self.start_offset);
            self.touch();
        }
    }

    /// Moves the start offset to the first unfinished record from `offset` on.
    fn advance(&mut self, offset: i64) {
        let finished =
            self.records.pieces(offset, MAX_OFFSET).take_while(|p| p.value.is_some_and(Delivery::is_finished));
        self.start_offset = finished.last().map_or(offset, |piece| piece.last + 1);
        self.records.trim(self.start_offset);
        self.unwritten.trim(self.start_offset);
    }
}

#[cfg(test)]
mod tests;
