//! State derived from a log's batches: leader epochs, producers and transactions. It is persisted as rows whenever a
//! journal segment is sealed. Loading reads the rows and replays the batches that follow them.

use bytes::Bytes;
use millrace_records::batch::BatchView;
use millrace_store::{Bounds, Derive, Kv, KvBatch, Plog, PlogId, ReadSpec, StoreError};

use crate::epochs::Epochs;
use crate::producer::Producers;
use crate::rows::{self, StateRow};
use crate::transactions::Transactions;

/// Bytes per read during replay.
const REPLAY_CHUNK_BYTES: usize = 1 << 20;
/// Bytes before a truncation point to scan for a producer's earlier batches. A producer only retries recent ones.
const LOOK_BACK_BYTES: u64 = 64 << 20;
/// Attempts to read a consistent snapshot of the rows.
const LOAD_ATTEMPTS: usize = 100;

/// Epochs, producers and transactions of a log up to its end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogState {
    pub epochs: Epochs,
    pub producers: Producers,
    pub transactions: Transactions,
}

impl LogState {
    /// Applies a batch that has been appended.
    pub fn apply(&mut self, batch: BatchView<'_>) {
        self.epochs.assign(batch.leader_epoch(), batch.base_offset());
        if let Some(txn) = self.producers.apply(batch) {
            self.transactions.complete(txn);
        }
    }

    /// Loads the state at the end of `plog`. The flag is true if the rows describe offsets beyond the end; they must
    /// then be rewritten before the next append, and no producer is cold.
    pub fn load(plog: &dyn Plog, rows: &dyn Kv) -> Result<(LogState, bool), StoreError> {
        LogState::load_from(plog, rows, plog.bounds().log_start)
    }

    /// As [`LogState::load`], with the leader epochs from offset `epochs_start` on.
    pub(crate) fn load_from(plog: &dyn Plog, rows: &dyn Kv, epochs_start: i64) -> Result<(LogState, bool), StoreError> {
        let bounds = plog.bounds();
        let tail = plog.tail();
        // Starts again if a segment is ingested meanwhile, because the rows that were read may then not fit together.
        for _ in 0..LOAD_ATTEMPTS {
            let before = rows::get_state(rows, plog.id())?;
            let StateRow { end: rows_end, epochs } = before.clone().unwrap_or_default();
            let rows_are_ahead = rows_end > bounds.end;
            let producers = rows::scan_producers(rows, plog.id(), rows_are_ahead)?;
            let mut state = LogState { epochs, producers, transactions: rows::get_transactions(rows, plog.id())? };
            if rows_are_ahead {
                // The log was truncated, and the rows have not been rewritten yet, possibly because of a crash.
                state.truncate(plog, bounds.end)?;
            } else {
                state.replay(plog, rows, &tail, rows_end, bounds)?;
            }

            if rows::get_state(rows, plog.id())? == before {
                state.epochs.truncate_start(epochs_start);
                return Ok((state, rows_are_ahead));
            }
        }

        Err(StoreError::Corrupt {
            path: String::from("rows"),
            what: format!("the state of log {} kept changing while it was read", plog.id()),
        })
    }

    /// Applies the batches from offset `from` on.
    fn replay(
        &mut self,
        plog: &dyn Plog,
        rows: &dyn Kv,
        tail: &[Bytes],
        from: i64,
        bounds: Bounds,
    ) -> Result<(), StoreError> {
        // The tail still has batches below the log start offset. Without them, a row could be older than a cold
        // producer's last batch, and a transaction or the leader epoch of an evicted batch could be missed.
        let deleted = tail.iter().filter_map(|bytes| BatchView::new(bytes));
        for batch in deleted.filter(|batch| (from..bounds.log_start).contains(&batch.last_offset())) {
            self.replay_batch(rows, plog.id(), batch)?;
        }
        for_each_batch(plog, from.max(bounds.log_start), bounds.end, &mut |batch| {
            self.replay_batch(rows, plog.id(), batch)
        })
    }

    fn replay_batch(&mut self, rows: &dyn Kv, plog: PlogId, batch: BatchView<'_>) -> Result<(), StoreError> {
        self.restore_producer(rows, plog, batch.producer_id())?;
        self.apply(batch);
        Ok(())
    }

    /// Reads the producer's row if the producer is cold; may block on disk.
    pub(crate) fn restore_producer(&mut self, rows: &dyn Kv, plog: PlogId, id: i64) -> Result<(), StoreError> {
        if id >= 0
            && self.producers.is_cold(id)
            && let Some(row) = rows::get_producer(rows, plog, id)?
        {
            self.producers.restore(id, row);
        }
        Ok(())
    }

    /// Rolls the state back to log end offset `to`. No producer may be cold.
    pub fn truncate(&mut self, plog: &dyn Plog, to: i64) -> Result<(), StoreError> {
        debug_assert!(!self.producers.has_cold(), "a truncation has all producers in memory");
        self.epochs.truncate_end(to);
        let before = self.producers.clone();
        let reopen_from = self.transactions.truncate_end(to);
        if !self.producers.truncate(to) && reopen_from.is_none() {
            return Ok(());
        }

        // Older batches move back into a producer's window, and transactions reopen, so read them from the log.
        let mut found = Producers::default();
        for_each_batch(plog, look_back(plog, to)?.min(reopen_from.unwrap_or(to)), to, &mut |batch| {
            let id = batch.producer_id();
            if before.get(id) != self.producers.get(id) || (reopen_from.is_some() && batch.is_transactional()) {
                found.apply(batch);
            }
            Ok(())
        })?;

        for (id, replayed) in found.iter() {
            let kept = self.producers.get(id).copied().unwrap_or_default();
            let is_longer = kept.epoch == replayed.epoch && kept.batches().len() > replayed.batches().len();
            let mut producer = if is_longer { kept } else { *replayed };
            // A transaction that was still open may have begun before the batches that were read.
            let is_open = kept.txn_first_offset >= 0;
            producer.txn_first_offset = if is_open { kept.txn_first_offset } else { replayed.txn_first_offset };
            self.producers.insert(id, producer);
        }

        self.producers.remove_empty();
        debug_assert!(
            self.producers.open_txns().all(|(_, producer)| producer.txn_first_offset < to),
            "open transactions begin below the truncation"
        );
        Ok(())
    }

    /// Adds writes that replace the log's rows with this state as of offset `end`, without its cold producers.
    pub fn put(&self, plog: PlogId, end: i64, out: &mut KvBatch) {
        rows::delete_state(out, plog);
        rows::put_state(out, plog, &StateRow { end, epochs: self.epochs.clone() });
        for (id, producer) in self.producers.iter() {
            rows::put_producer(out, plog, id, producer);
        }
        rows::put_marker_spans(out, plog, &self.transactions.spans);
        for txn in self.transactions.aborted(0, i64::MAX) {
            rows::put_aborted(out, plog, txn);
        }
    }
}

/// The offset that lies [`LOOK_BACK_BYTES`] before `to`, or the log's start.
fn look_back(plog: &dyn Plog, to: i64) -> Result<i64, StoreError> {
    let log_start = plog.bounds().log_start;
    let mut bytes = 0;
    let extents = plog.extents(log_start, usize::MAX)?;

    let mut offset = log_start;
    for extent in extents.iter().rev().filter(|extent| extent.first_offset < to) {
        if bytes > LOOK_BACK_BYTES {
            break;
        }
        bytes += extent.bytes;
        offset = extent.first_offset.max(log_start);
    }
    Ok(offset)
}

/// Visits the batches of `[from, to)`.
pub(crate) fn for_each_batch(
    plog: &dyn Plog,
    from: i64,
    to: i64,
    visit: &mut dyn FnMut(BatchView<'_>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut at = from;
    while at < to {
        let chunk = plog.read(ReadSpec {
            from: at,
            until: to,
            max_bytes: REPLAY_CHUNK_BYTES,
            at_least_one: true,
            copy: false,
        })?;

        let before = at;
        for bytes in &chunk.batches {
            let Some(batch) = BatchView::new(bytes) else {
                continue;
            };
            visit(batch)?;
            at = batch.last_offset() + 1;
        }

        if at <= before {
            return Ok(());
        }
    }

    Ok(())
}

/// Applies the batches of a sealed journal segment to the rows.
#[derive(Debug, Default)]
pub struct LogDerive;

impl Derive for LogDerive {
    fn derive(&self, plog: PlogId, batches: &[Bytes], rows: &dyn Kv, out: &mut KvBatch) -> Result<(), StoreError> {
        let mut state = rows::get_state(rows, plog)?.unwrap_or_default();
        let mut touched = Producers::default();
        let mut completed = Vec::new();
        for bytes in batches {
            let Some(batch) = BatchView::new(bytes) else {
                continue;
            };
            // After a crash the store delivers the same segment again.
            if batch.base_offset() < state.end {
                continue;
            }

            state.epochs.assign(batch.leader_epoch(), batch.base_offset());
            state.end = batch.last_offset() + 1;
            let id = batch.producer_id();
            if batch.has_producer_id() {
                if touched.get(id).is_none()
                    && let Some(known) = rows::get_producer(rows, plog, id)?
                {
                    touched.insert(id, known);
                }
                completed.extend(touched.apply(batch));
            }
        }

        rows::put_state(out, plog, &state);
        if !completed.is_empty() {
            let mut spans = rows::get_marker_spans(rows, plog)?;
            for (index, txn) in completed.iter().enumerate() {
                spans.add(*txn, index == 0);
            }
            rows::put_marker_spans(out, plog, &spans);
            for txn in completed.into_iter().filter(|txn| txn.has_aborted_records()) {
                rows::put_aborted(out, plog, txn);
            }
        }

        for (id, producer) in touched.iter() {
            rows::put_producer(out, plog, id, producer);
        }
        Ok(())
    }
}
