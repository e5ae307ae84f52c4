//! The completed transactions of one log (`TransactionIndex.java`, `ProducerStateManager.unreplicatedTxns`).

use std::collections::VecDeque;

/// Entries of [`MarkerSpans`]. Beyond this the two oldest are merged.
const MAX_SPANS: usize = 16;

/// A transaction that a marker has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: i64,
    /// Equals `marker_offset` if the transaction wrote nothing here.
    pub first_offset: i64,
    pub marker_offset: i64,
    pub committed: bool,
}

impl CompletedTxn {
    /// Whether `read_committed` consumers must be told to skip it.
    pub fn has_aborted_records(&self) -> bool {
        !self.committed && self.first_offset < self.marker_offset
    }
}

/// Bounds how far back a truncation must read to reopen the transactions whose markers it removes. Each entry covers
/// consecutive markers: the offset of the last one, and the lowest first offset of their transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkerSpans(pub(crate) Vec<(i64, i64)>);

impl MarkerSpans {
    pub(crate) fn add(&mut self, txn: CompletedTxn, new_entry: bool) {
        match self.0.last_mut() {
            Some(last) if !new_entry => *last = (txn.marker_offset, last.1.min(txn.first_offset)),
            _ => self.0.push((txn.marker_offset, txn.first_offset)),
        }
        if self.0.len() > MAX_SPANS {
            let (_, first_offset) = self.0.remove(0);
            self.0[0].1 = self.0[0].1.min(first_offset);
        }
    }

    /// Drops markers at or above `to`. If there were any, returns an offset at or before their transactions.
    fn truncate(&mut self, to: i64) -> Option<i64> {
        let kept = self.0.partition_point(|(marker_offset, _)| *marker_offset < to);
        let from = self.0.drain(kept..).map(|(_, first_offset)| first_offset).min()?;
        if from < to {
            self.0.push((to - 1, from));
        }
        Some(from)
    }
}

#[derive(Debug, Clone, Default)]
pub struct Transactions {
    /// By marker offset.
    aborted: VecDeque<CompletedTxn>,
    /// The most offsets that any aborted transaction spans.
    longest: i64,
    /// Transactions whose marker may be above the high watermark, by marker offset. Not stored: a restart may make them
    /// stable early, but their outcome is already final.
    unreplicated: VecDeque<CompletedTxn>,
    /// One past the last marker that was loaded from the rows, and so is missing from `unreplicated`.
    loaded_end: i64,
    pub(crate) spans: MarkerSpans,
}

/// The other fields are bounds that depend on how the state was built.
impl PartialEq for Transactions {
    fn eq(&self, other: &Transactions) -> bool {
        self.aborted == other.aborted
    }
}

impl Eq for Transactions {}

impl Transactions {
    pub(crate) fn loaded(spans: MarkerSpans) -> Transactions {
        let loaded_end = spans.0.last().map_or(0, |(marker_offset, _)| marker_offset + 1);
        Transactions { loaded_end, spans, ..Transactions::default() }
    }

    pub(crate) fn complete(&mut self, txn: CompletedTxn) {
        self.spans.add(txn, false);
        self.unreplicated.push_back(txn);
        if txn.has_aborted_records() {
            self.add_aborted(txn);
        }
    }

    pub(crate) fn add_aborted(&mut self, txn: CompletedTxn) {
        self.longest = self.longest.max(txn.marker_offset - txn.first_offset);
        self.aborted.push_back(txn);
    }

    /// The lowest first offset of the transactions whose marker is not below `high_watermark`.
    pub(crate) fn first_unreplicated(&mut self, high_watermark: i64) -> Option<i64> {
        while self.unreplicated.pop_front_if(|txn| txn.marker_offset < high_watermark).is_some() {}
        self.unreplicated.iter().map(|txn| txn.first_offset).min()
    }

    /// Whether a restart has made a transaction stable before its marker is replicated.
    pub(crate) fn may_be_stable_early(&self, high_watermark: i64) -> bool {
        high_watermark < self.loaded_end
    }

    /// The aborted transactions that overlap `[from, until)`, by marker offset.
    pub fn aborted(&self, from: i64, until: i64) -> impl Iterator<Item = CompletedTxn> {
        let later = self.aborted.range(self.aborted.partition_point(|txn| txn.marker_offset < from)..);
        let near = later.take_while(move |txn| txn.marker_offset - self.longest < until);
        near.filter(move |txn| txn.first_offset < until).copied()
    }

    /// Forgets the aborted transactions whose markers are at `offsets`, which must be sorted.
    pub(crate) fn remove_aborted(&mut self, offsets: &[i64]) {
        self.aborted.retain(|txn| offsets.binary_search(&txn.marker_offset).is_err());
    }

    /// Forgets transactions that ended below `log_start`; true if any was aborted.
    pub(crate) fn truncate_start(&mut self, log_start: i64) -> bool {
        let below = self.aborted.partition_point(|txn| txn.marker_offset < log_start);
        self.aborted.drain(..below).len() > 0
    }

    /// Forgets markers at or above `to`. If there were any, returns an offset at or before their transactions.
    pub(crate) fn truncate_end(&mut self, to: i64) -> Option<i64> {
        self.aborted.retain(|txn| txn.marker_offset < to);
        self.unreplicated.retain(|txn| txn.marker_offset < to);
        self.loaded_end = self.loaded_end.min(to);
        self.spans.truncate(to)
    }
}
