//! Keeps the outcome of each transaction when an offline repair loses batches.
//!
//! Without its marker, a transaction would share the outcome of its producer's next one, or stay open forever. The
//! marker is recreated if the rows have the outcome. Otherwise the transaction's batches are dropped.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_records::batch::set_offset_and_epoch;
use millrace_records::{BatchView, Marker};
use millrace_store::{Batch, BatchMeta, Kv, PlogId, StoreError};

use crate::rows;
use crate::transactions::Transactions;

/// No marker is larger.
const MAX_MARKER_BYTES: u32 = 128;

/// What a log's rows say about its transactions. The default says nothing.
#[derive(Default)]
pub struct Outcomes {
    /// The rows reflect the markers below this offset.
    end: i64,
    completed: Transactions,
    /// The first offset of each producer's transaction that was open at `end`.
    open: BTreeMap<i64, i64>,
}

#[derive(PartialEq, Eq)]
enum Outcome {
    Committed,
    Aborted { marker_offset: i64 },
    Unknown,
}

impl Outcomes {
    /// `rows` must be complete: a transaction that they list as neither open nor aborted counts as committed.
    pub fn load(rows: &dyn Kv, plog: PlogId) -> Result<Outcomes, StoreError> {
        let producers = rows::scan_producers(rows, plog, false)?;
        Ok(Outcomes {
            end: rows::get_state(rows, plog)?.map_or(0, |state| state.end),
            completed: rows::get_transactions(rows, plog)?,
            open: producers.iter().map(|(id, producer)| (id, producer.txn_first_offset)).collect(),
        })
    }

    /// The outcome of the producer's data batch at `offset`.
    fn of(&self, producer_id: i64, offset: i64) -> Outcome {
        if offset >= self.end || self.open.get(&producer_id).is_some_and(|first| (0..=offset).contains(first)) {
            return Outcome::Unknown;
        }
        let aborted = self.completed.aborted(offset, offset + 1).find(|txn| txn.producer_id == producer_id);
        match aborted {
            Some(txn) => Outcome::Aborted { marker_offset: txn.marker_offset },
            None => Outcome::Committed,
        }
    }

    fn is_committed(&self, batch: BatchView<'_>) -> bool {
        match Marker::read(batch) {
            Some(marker) => marker.committed,
            None => self.of(batch.producer_id(), batch.base_offset()) == Outcome::Committed,
        }
    }
}

/// What a repair must change in a log.
#[derive(Default)]
pub struct TxnRepairs {
    /// By offset.
    pub markers: BTreeMap<i64, RecreatedMarker>,
    /// The base and last offset of each batch whose transaction has an unknown outcome.
    pub dropped: BTreeMap<i64, i64>,
}

pub struct RecreatedMarker(Marker);

impl RecreatedMarker {
    /// The marker at `offset`, with the leader epoch and timestamp of a neighbouring batch.
    pub fn batch(&self, offset: i64, neighbour: BatchMeta) -> Batch {
        let BatchMeta { leader_epoch, max_timestamp, .. } = neighbour;
        let mut bytes = self.0.encode(max_timestamp);
        set_offset_and_epoch(&mut bytes, offset, leader_epoch);
        Batch { base_offset: offset, last_offset: offset, leader_epoch, max_timestamp, bytes: bytes.freeze() }
    }
}

#[derive(Default)]
struct OpenTxn {
    producer_id: i64,
    producer_epoch: i16,
    last_offset: i64,
    /// Base and last offsets.
    batches: Vec<(i64, i64)>,
}

impl OpenTxn {
    fn marker(&self, committed: bool) -> RecreatedMarker {
        let OpenTxn { producer_id, producer_epoch, .. } = *self;
        RecreatedMarker(Marker { producer_id, producer_epoch, coordinator_epoch: 0, committed })
    }
}

/// Receives the readable and lost batches of one log in offset order.
#[derive(Default)]
pub struct TxnSalvage {
    outcomes: Outcomes,
    open: BTreeMap<i64, OpenTxn>,
    /// The lost offsets that may have held markers, ascending.
    lost: Vec<Range<i64>>,
    /// Committed transactions that need a marker below an offset, in the order of that offset.
    unmarked: Vec<(OpenTxn, i64)>,
    repairs: TxnRepairs,
}

impl TxnSalvage {
    pub fn new(outcomes: Outcomes) -> TxnSalvage {
        TxnSalvage { outcomes, ..TxnSalvage::default() }
    }

    pub fn add_batch(&mut self, bytes: &[u8]) {
        let Some(batch) = BatchView::new(bytes).filter(BatchView::is_transactional) else { return };
        let continued = self.open.remove(&batch.producer_id()).and_then(|txn| self.resolve(txn, Some(batch)));
        if batch.is_control() {
            return;
        }

        let mut txn = continued.unwrap_or_default();
        txn.producer_id = batch.producer_id();
        txn.producer_epoch = batch.producer_epoch();
        txn.last_offset = batch.last_offset();
        txn.batches.push((batch.base_offset(), batch.last_offset()));
        self.open.insert(txn.producer_id, txn);
    }

    /// `remains` are the batch's damaged bytes, if there are any.
    pub fn add_lost_batch(&mut self, meta: BatchMeta, remains: &[u8]) {
        // Any one field may be damaged, so several must agree.
        let is_data = BatchView::new(remains).is_some_and(|batch| {
            !batch.is_control() && batch.count() == 1 && (batch.base_sequence() >= 0 || !batch.has_producer_id())
        });
        if meta.base_offset == meta.last_offset && meta.size <= MAX_MARKER_BYTES && !is_data {
            self.add_lost_offsets(meta.base_offset..meta.base_offset + 1);
        }
    }

    /// Adds offsets whose contents are unknown.
    pub fn add_lost_offsets(&mut self, offsets: Range<i64>) {
        self.lost.push(offsets);
    }

    pub fn finish(mut self) -> TxnRepairs {
        for txn in std::mem::take(&mut self.open).into_values() {
            self.resolve(txn, None);
        }

        // The rows lack the offsets of commit markers, but any lost offset before the producer's next batch will do.
        for (txn, until) in std::mem::take(&mut self.unmarked) {
            let free =
                self.lost_in(txn.last_offset + 1..until).find(|offset| !self.repairs.markers.contains_key(offset));
            match free {
                Some(offset) => _ = self.repairs.markers.insert(offset, txn.marker(true)),
                None => self.repairs.dropped.extend(txn.batches),
            }
        }
        self.repairs
    }

    /// Returns the transaction if it may continue with `next`, the next readable batch of its producer.
    fn resolve(&mut self, txn: OpenTxn, next: Option<BatchView<'_>>) -> Option<OpenTxn> {
        let from = txn.last_offset + 1;
        let until = next.map_or(i64::MAX, |batch| batch.base_offset());
        if self.lost_in(from..until).next().is_none() {
            return Some(txn);
        }

        match self.outcomes.of(txn.producer_id, txn.last_offset) {
            Outcome::Aborted { marker_offset } if marker_offset >= until => return Some(txn),
            Outcome::Aborted { marker_offset } => _ = self.repairs.markers.insert(marker_offset, txn.marker(false)),
            Outcome::Committed if next.is_some_and(|batch| self.outcomes.is_committed(batch)) => return Some(txn),
            Outcome::Committed => self.unmarked.push((txn, until)),
            Outcome::Unknown if self.lost_in(from.max(self.outcomes.end)..until).next().is_none() => return Some(txn),
            Outcome::Unknown => self.repairs.dropped.extend(txn.batches),
        }
        None
    }

    fn lost_in(&self, offsets: Range<i64>) -> impl Iterator<Item = i64> {
        let Range { start, end } = offsets;
        let later = &self.lost[self.lost.partition_point(|lost| lost.end <= start)..];
        later.iter().flat_map(move |lost| lost.start.max(start)..lost.end).take_while(move |offset| *offset < end)
    }
}
