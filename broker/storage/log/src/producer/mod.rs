//! Per-partition state of idempotent producers: epoch, last five batches, open transaction. Kafka:
//! `ProducerAppendInfo.java`, `ProducerStateEntry.java`, `ProducerStateManager.java` (KIP-98, KIP-360).

mod eviction;
mod sequences;

use std::collections::{BTreeMap, BTreeSet};

use millrace_records::Marker;
use millrace_records::batch::{BatchView, NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP, increment_sequence};

use crate::error::AppendError;
use crate::transactions::CompletedTxn;
use crate::validate::Origin;

/// Batches retained per producer to detect duplicates. This is why clients may have five requests in flight.
pub const WINDOW: usize = 5;
/// Coordinator epoch of a producer that never had a transaction marker.
pub const NO_COORDINATOR_EPOCH: i32 = -1;

/// What the transaction coordinator has confirmed about a batch or marker (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnGuard {
    /// Nothing. A client's batch must continue an open transaction.
    None,
    /// The partition belonged to the transaction after the log had reached this offset. A later marker has ended it.
    /// Offsets are comparable only while the log's count of truncations stays the same.
    VerifiedAt { offset: i64, truncations: u64 },
    /// Each transaction has its own producer epoch, so the epoch alone identifies a late batch or marker.
    EpochPerTxn,
}

/// A retained batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub offset_delta: i32,
    pub last_offset: i64,
    /// Largest timestamp of the batch, ms.
    pub timestamp: i64,
}

impl BatchMetadata {
    pub fn first_sequence(&self) -> i32 {
        increment_sequence(self.last_sequence, -self.offset_delta)
    }
    pub fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// State of one producer id in one partition.
#[derive(Debug, Clone, Copy)]
pub struct Producer {
    pub epoch: i16,
    pub coordinator_epoch: i32,
    /// Timestamp of the last batch or marker in ms. Expiration is measured from it.
    pub last_timestamp: i64,
    /// First offset of the open transaction, −1 if there is none.
    pub txn_first_offset: i64,
    /// Offset of the last marker since the state was loaded, −1 if there is none. Not stored, so after an eviction it
    /// is an upper bound.
    marker_offset: i64,
    /// The last marker was an abort, or its outcome is unknown, because it is not stored.
    follows_abort: bool,
    batches: [BatchMetadata; WINDOW],
    len: u8,
}

impl PartialEq for Producer {
    fn eq(&self, other: &Producer) -> bool {
        self.epoch == other.epoch
            && self.coordinator_epoch == other.coordinator_epoch
            && self.last_timestamp == other.last_timestamp
            && self.txn_first_offset == other.txn_first_offset
            && self.batches() == other.batches()
    }
}

impl Eq for Producer {}

impl Default for Producer {
    fn default() -> Producer {
        Producer {
            epoch: NO_PRODUCER_EPOCH,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_timestamp: NO_TIMESTAMP,
            txn_first_offset: -1,
            marker_offset: -1,
            follows_abort: false,
            batches: [BatchMetadata::default(); WINDOW],
            len: 0,
        }
    }
}

impl Producer {
    /// Retained batches, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..usize::from(self.len)]
    }

    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(NO_SEQUENCE, |m| m.last_sequence)
    }

    pub fn last_offset(&self) -> i64 {
        self.batches().last().map_or(-1, |m| m.last_offset)
    }

    /// The offset of the last batch or marker.
    fn newest_offset(&self) -> i64 {
        self.last_offset().max(self.marker_offset)
    }

    /// The retained batch of which `batch` is a duplicate.
    pub fn duplicate_of(&self, batch: BatchView<'_>) -> Option<BatchMetadata> {
        if batch.producer_epoch() != self.epoch {
            return None;
        }
        let first = batch.base_sequence();
        let last = batch.last_sequence();
        self.batches().iter().find(|m| m.last_sequence == last && m.first_sequence() == first).copied()
    }

    pub fn has_open_txn(&self, epoch: i16) -> bool {
        self.txn_first_offset >= 0 && self.epoch == epoch
    }

    /// Checks epoch, sequence and transaction state. The caller checks for duplicates first.
    fn check(&self, batch: BatchView<'_>, origin: Origin, guard: TxnGuard) -> Result<(), AppendError> {
        let producer_id = batch.producer_id();
        let epoch = batch.producer_epoch();
        // A marker with the epoch of the open transaction belongs to the one before (KIP-1228).
        let is_late_marker = batch.is_control() && guard == TxnGuard::EpochPerTxn && self.has_open_txn(epoch);
        if epoch < self.epoch || is_late_marker {
            return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current: self.epoch });
        }
        if Marker::read(batch).is_some_and(|marker| marker.coordinator_epoch < self.coordinator_epoch) {
            return Err(AppendError::CoordinatorFenced { producer_id, current: self.coordinator_epoch });
        }

        if origin == Origin::Client && self.epoch != NO_PRODUCER_EPOCH {
            let sequence = batch.base_sequence();
            let last = if epoch == self.epoch { self.last_sequence() } else { NO_SEQUENCE };
            let expected = if last == NO_SEQUENCE { 0 } else { increment_sequence(last, 1) };
            if sequence != expected {
                return Err(AppendError::OutOfOrderSequence { producer_id, sequence, last });
            }
        }

        if self.txn_first_offset >= 0 && !batch.is_transactional() && !batch.is_control() {
            return Err(AppendError::InvalidTxnState { producer_id });
        }
        Ok(())
    }

    /// Applies an appended data batch. Applying a batch again changes nothing.
    pub fn apply(&mut self, batch: BatchView<'_>) {
        if batch.last_offset() <= self.last_offset() {
            return;
        }

        if batch.producer_epoch() != self.epoch {
            self.epoch = batch.producer_epoch();
            self.len = 0;
        }
        if usize::from(self.len) == WINDOW {
            self.batches.copy_within(1.., 0);
            self.len -= 1;
        }

        self.batches[usize::from(self.len)] = BatchMetadata {
            last_sequence: batch.last_sequence(),
            offset_delta: batch.last_offset_delta(),
            last_offset: batch.last_offset(),
            timestamp: batch.max_timestamp(),
        };

        self.len += 1;
        self.last_timestamp = batch.max_timestamp();
        if batch.is_transactional() && self.txn_first_offset < 0 {
            self.txn_first_offset = batch.base_offset();
        }
    }

    fn end_txn(&mut self, marker: Marker, batch: BatchView<'_>) -> CompletedTxn {
        if marker.producer_epoch != self.epoch {
            self.epoch = marker.producer_epoch;
            self.len = 0;
        }
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_timestamp = batch.max_timestamp();
        self.marker_offset = batch.base_offset();
        self.follows_abort = !marker.committed;

        let open = std::mem::replace(&mut self.txn_first_offset, -1);
        CompletedTxn {
            producer_id: marker.producer_id,
            first_offset: if open >= 0 { open } else { self.marker_offset },
            marker_offset: self.marker_offset,
            committed: marker.committed,
        }
    }

    /// Continues this state with `later`, which was derived from later batches alone.
    pub(crate) fn followed_by(&self, later: &Producer) -> Producer {
        let mut merged = *later;
        if later.coordinator_epoch == NO_COORDINATOR_EPOCH {
            merged.coordinator_epoch = self.coordinator_epoch;
        }

        if later.epoch == self.epoch {
            let kept = self.batches().len().min(WINDOW - later.batches().len());
            let batches = self.batches()[self.batches().len() - kept..].iter().chain(later.batches());
            for (slot, batch) in merged.batches.iter_mut().zip(batches) {
                *slot = *batch;
            }
            merged.len += kept as u8;
        }
        merged
    }

    pub fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.txn_first_offset < 0 && now_ms.saturating_sub(self.last_timestamp) >= expiration_ms
    }

    /// Drops batches at or above `to`; true if there were any.
    pub(crate) fn truncate(&mut self, to: i64) -> bool {
        let before = (self.len, self.txn_first_offset);
        while self.len > 0 && self.batches[usize::from(self.len) - 1].last_offset >= to {
            self.len -= 1;
        }
        if self.txn_first_offset >= to {
            self.txn_first_offset = -1;
        }

        let lost = before != (self.len, self.txn_first_offset);
        if lost && let Some(last) = self.batches().last() {
            self.last_timestamp = last.timestamp;
        }
        lost
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.extend_from_slice(&self.coordinator_epoch.to_be_bytes());
        out.extend_from_slice(&self.last_timestamp.to_be_bytes());
        out.extend_from_slice(&self.txn_first_offset.to_be_bytes());
        for retained in self.batches() {
            out.extend_from_slice(&retained.last_sequence.to_be_bytes());
            out.extend_from_slice(&retained.offset_delta.to_be_bytes());
            out.extend_from_slice(&retained.last_offset.to_be_bytes());
            out.extend_from_slice(&retained.timestamp.to_be_bytes());
        }
    }

    /// `None` if the bytes are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Producer> {
        let (epoch, rest) = bytes.split_first_chunk()?;
        let (coordinator_epoch, rest) = rest.split_first_chunk()?;
        let (last_timestamp, rest) = rest.split_first_chunk()?;
        let (txn_first_offset, rest) = rest.split_first_chunk()?;
        let mut producer = Producer {
            epoch: i16::from_be_bytes(*epoch),
            coordinator_epoch: i32::from_be_bytes(*coordinator_epoch),
            last_timestamp: i64::from_be_bytes(*last_timestamp),
            txn_first_offset: i64::from_be_bytes(*txn_first_offset),
            ..Producer::default()
        };
        producer.follows_abort = producer.coordinator_epoch != NO_COORDINATOR_EPOCH;

        let (batches, []) = rest.as_chunks::<BATCH_METADATA_LEN>() else {
            return None;
        };
        if batches.len() > WINDOW {
            return None;
        }
        for (slot, retained) in producer.batches.iter_mut().zip(batches) {
            *slot = decode_batch_metadata(retained)?;
        }
        producer.len = batches.len() as u8;
        Some(producer)
    }
}

const BATCH_METADATA_LEN: usize = 24;

fn decode_batch_metadata(bytes: &[u8; BATCH_METADATA_LEN]) -> Option<BatchMetadata> {
    let (last_sequence, rest) = bytes.split_first_chunk()?;
    let (offset_delta, rest) = rest.split_first_chunk()?;
    let (last_offset, rest) = rest.split_first_chunk()?;
    Some(BatchMetadata {
        last_sequence: i32::from_be_bytes(*last_sequence),
        offset_delta: i32::from_be_bytes(*offset_delta),
        last_offset: i64::from_be_bytes(*last_offset),
        timestamp: i64::from_be_bytes(*rest.first_chunk()?),
    })
}

/// The result of checking a batch against the producer state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendDecision {
    Append,
    /// The batch is already in the log.
    Duplicate(BatchMetadata),
}

/// The producers of one partition that are in memory. The others are cold: their rows are current, and they have no open
/// transaction. The caller must `restore` a cold producer before it checks or applies a batch of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    /// Boxed, because a tree node has room for 11 values and is often half empty.
    map: BTreeMap<i64, Box<Producer>>,
    /// First offset and producer id of each open transaction.
    open: BTreeSet<(i64, i64)>,
    /// Producers that expired before their rows were current, with their newest offsets. They must not become cold yet.
    expired: BTreeMap<i64, i64>,
    /// No higher id is cold. Ids are allocated in ascending order, so a new producer rarely needs a lookup.
    highest_cold_id: Option<i64>,
    /// The highest marker offset of any evicted producer.
    evicted_marker: Option<i64>,
    /// The log end offset at the last eviction.
    idle_below: i64,
}

impl Producers {
    /// Checks whether a batch from a client or coordinator may be appended, without changing state. For `after_gap` see
    /// [`LeaderAppend`].
    ///
    /// [`LeaderAppend`]: crate::LeaderAppend
    pub fn check(&self, batch: BatchView<'_>, origin: Origin, after_gap: bool) -> Result<AppendDecision, AppendError> {
        self.check_guarded(batch, origin, after_gap, TxnGuard::None)
    }

    /// As [`Producers::check`], for a batch that may begin a transaction, or a marker.
    pub fn check_guarded(
        &self,
        batch: BatchView<'_>,
        origin: Origin,
        after_gap: bool,
        guard: TxnGuard,
    ) -> Result<AppendDecision, AppendError> {
        if !batch.has_producer_id() {
            return Ok(AppendDecision::Append);
        }

        let producer_id = batch.producer_id();
        let known = self.get(producer_id);
        if origin == Origin::Client {
            if known.is_some_and(|p| p.reuses_sequence(batch, after_gap)) {
                return Err(AppendError::SequenceReused { producer_id, sequence: batch.base_sequence() });
            }
            if let Some(retained) = known.and_then(|p| p.duplicate_of(batch)) {
                debug_assert!(
                    !batch.is_transactional()
                        || known.is_some_and(|p| (0..=retained.last_offset).contains(&p.txn_first_offset)),
                    "a transactional batch duplicates only a batch of the open transaction"
                );
                return Ok(AppendDecision::Duplicate(retained));
            }

            let epoch = batch.producer_epoch();
            let is_verified = match guard {
                TxnGuard::None => false,
                TxnGuard::VerifiedAt { offset, .. } => known.is_none_or(|p| p.marker_offset < offset),
                TxnGuard::EpochPerTxn => true,
            };

            // An old epoch gets its own error below.
            if batch.is_transactional()
                && !is_verified
                && !known.is_some_and(|p| p.has_open_txn(epoch) || epoch < p.epoch)
            {
                return Err(AppendError::InvalidTxnState { producer_id });
            }
        }

        match known {
            Some(known) => known.check(batch, origin, guard)?,
            // Accepting this batch would make the retry of the rejected one out of order for good.
            None if after_gap || (guard == TxnGuard::EpochPerTxn && batch.base_sequence() > 0) => {
                let sequence = batch.base_sequence();
                return Err(AppendError::OutOfOrderSequence { producer_id, sequence, last: NO_SEQUENCE });
            }
            // The producer's state may have expired, so accept any sequence.
            None => {}
        }

        Ok(AppendDecision::Append)
    }

    /// Applies an appended batch. For a marker, returns the transaction that it ends.
    pub fn apply(&mut self, batch: BatchView<'_>) -> Option<CompletedTxn> {
        if !batch.has_producer_id() {
            return None;
        }

        let id = batch.producer_id();
        if batch.is_control() {
            let marker = Marker::read(batch)?;
            let txn = self.map.entry(id).or_default().end_txn(marker, batch);
            self.open.remove(&(txn.first_offset, id));
            return Some(txn);
        }

        let producer = self.map.entry(id).or_default();
        producer.apply(batch);
        if producer.txn_first_offset == batch.base_offset() {
            self.open.insert((batch.base_offset(), id));
        }
        None
    }

    pub fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.map.get(&producer_id).map(|producer| &**producer)
    }

    pub fn insert(&mut self, producer_id: i64, producer: Producer) {
        if let Some(old) = self.map.insert(producer_id, Box::new(producer)) {
            self.open.remove(&(old.txn_first_offset, producer_id));
        }
        if producer.txn_first_offset >= 0 {
            self.open.insert((producer.txn_first_offset, producer_id));
        }
    }

    /// Entries in memory.
    pub fn len(&self) -> usize {
        self.map.len() + self.expired.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Sorted by producer id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.map.iter().map(|(id, producer)| (*id, &**producer))
    }

    /// The producers with an open transaction, oldest first.
    pub fn open_txns(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.open.iter().filter_map(|(_, id)| Some((*id, self.get(*id)?)))
    }

    /// First offset of the earliest open transaction.
    pub fn first_open_txn(&self) -> Option<i64> {
        self.open.first().map(|(first_offset, _)| *first_offset)
    }

    /// Drops batches at or above `to`. True if any producer lost one; the caller must then reload its older batches.
    pub(crate) fn truncate(&mut self, to: i64) -> bool {
        self.open.retain(|(first_offset, _)| *first_offset < to);
        let mut lost = false;
        self.map.retain(|_, producer| {
            let is_truncated = producer.truncate(to);
            lost |= is_truncated;
            // Without a batch, the state would demand sequence 0, unlike a replica that never knew the producer.
            !is_truncated || producer.len > 0 || producer.txn_first_offset >= 0
        });
        lost
    }

    /// Removes producers without a retained batch, a marker or an open transaction.
    pub(crate) fn remove_empty(&mut self) {
        self.map.retain(|_, p| p.len > 0 || p.txn_first_offset >= 0 || p.coordinator_epoch != NO_COORDINATOR_EPOCH);
    }
}

#[doc(hidden)]
pub use crate::compat::in_producer::*;

#[cfg(test)]
mod tests;
