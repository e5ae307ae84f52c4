//! Per-partition state of idempotent producers: epoch, last five batches, open transaction. Kafka:
//! `ProducerAppendInfo.java`, `ProducerStateEntry.java`, `ProducerStateManager.java` (KIP-98, KIP-360).

use std::collections::BTreeMap;

use millrace_records::batch::{BatchView, NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP, increment_sequence};
use millrace_records::record::Records;

use crate::error::AppendError;
use crate::validate::Origin;

/// Batches retained per producer to detect duplicates. This is why clients may have five requests in flight.
pub const WINDOW: usize = 5;
/// Coordinator epoch of a producer that never had a transaction marker.
pub const NO_COORDINATOR_EPOCH: i32 = -1;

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
    batches: [BatchMetadata; WINDOW],
    len: u8,
}

impl PartialEq for Producer {
    fn eq(&self, other: &Producer) -> bool {
        let fields = |p: &Producer| (p.epoch, p.coordinator_epoch, p.last_timestamp, p.txn_first_offset);
        fields(self) == fields(other) && self.batches() == other.batches()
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

    /// The retained batch of which `batch` is a duplicate.
    pub fn duplicate_of(&self, batch: BatchView<'_>) -> Option<BatchMetadata> {
        if batch.producer_epoch() != self.epoch {
            return None;
        }
        let (first, last) = (batch.base_sequence(), batch.last_sequence());
        self.batches().iter().find(|m| m.last_sequence == last && m.first_sequence() == first).copied()
    }

    /// Checks epoch, sequence and transaction state. The caller checks for duplicates first.
    fn check(&self, batch: BatchView<'_>, origin: Origin) -> Result<(), AppendError> {
        let (producer_id, epoch) = (batch.producer_id(), batch.producer_epoch());
        if epoch < self.epoch {
            return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current: self.epoch });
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

    /// Applies a transaction marker.
    fn end_txn(&mut self, epoch: i16, coordinator_epoch: i32, timestamp: i64) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.len = 0;
        }
        self.coordinator_epoch = coordinator_epoch;
        self.last_timestamp = timestamp;
        self.txn_first_offset = -1;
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

/// All producers of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    map: BTreeMap<i64, Producer>,
}

impl Producers {
    /// Checks whether a batch from a client or coordinator may be appended, without changing state. For `after_gap` see
    /// [`LeaderAppend`].
    ///
    /// [`LeaderAppend`]: crate::LeaderAppend
    pub fn check(&self, batch: BatchView<'_>, origin: Origin, after_gap: bool) -> Result<AppendDecision, AppendError> {
        if !batch.has_producer_id() {
            return Ok(AppendDecision::Append);
        }
        let producer_id = batch.producer_id();
        let known = self.map.get(&producer_id);
        if origin == Origin::Client {
            if let Some(retained) = known.and_then(|p| p.duplicate_of(batch)) {
                return Ok(AppendDecision::Duplicate(retained));
            }
            if batch.is_transactional() && known.is_none_or(|p| p.txn_first_offset < 0) {
                return Err(AppendError::InvalidTxnState { producer_id });
            }
        }
        match known {
            Some(known) => known.check(batch, origin)?,
            // Accepting this batch would make the retry of the rejected one out of order for good.
            None if after_gap => {
                let sequence = batch.base_sequence();
                return Err(AppendError::OutOfOrderSequence { producer_id, sequence, last: NO_SEQUENCE });
            }
            // The producer's state may have expired, so accept any sequence.
            None => {}
        }
        Ok(AppendDecision::Append)
    }

    /// Applies an appended batch.
    pub fn apply(&mut self, batch: BatchView<'_>) {
        if !batch.has_producer_id() {
            return;
        }
        if batch.is_control() {
            if let Some(marker) = EndTxnMarker::read(batch) {
                let producer = self.map.entry(batch.producer_id()).or_default();
                producer.end_txn(batch.producer_epoch(), marker.coordinator_epoch, batch.max_timestamp());
            }
            return;
        }
        self.map.entry(batch.producer_id()).or_default().apply(batch);
    }

    pub fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.map.get(&producer_id)
    }

    pub fn insert(&mut self, producer_id: i64, producer: Producer) {
        self.map.insert(producer_id, producer);
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    /// Sorted by producer id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.map.iter().map(|(id, producer)| (*id, producer))
    }

    /// First offset of the earliest open transaction.
    pub fn first_open_txn(&self) -> Option<i64> {
        self.map.values().map(|p| p.txn_first_offset).filter(|o| *o >= 0).min()
    }

    /// Removes producers that have been idle for `expiration_ms` and returns their ids.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) -> Vec<i64> {
        let expired: Vec<i64> =
            self.map.iter().filter(|(_, p)| p.is_expired(now_ms, expiration_ms)).map(|(id, _)| *id).collect();
        for id in &expired {
            self.map.remove(id);
        }
        expired
    }

    /// Drops batches at or above `to`. True if any producer lost one; the caller must then reload its older batches.
    pub(crate) fn truncate(&mut self, to: i64) -> bool {
        let mut lost = false;
        for producer in self.map.values_mut() {
            lost |= producer.truncate(to);
        }
        lost
    }

    /// Removes producers with neither a retained batch nor a transaction marker.
    pub(crate) fn remove_empty(&mut self) {
        self.map.retain(|_, p| p.len > 0 || p.coordinator_epoch != NO_COORDINATOR_EPOCH);
    }
}

/// The record of a control batch that ends a transaction.
struct EndTxnMarker {
    coordinator_epoch: i32,
}

impl EndTxnMarker {
    const ABORT: i16 = 0;
    const COMMIT: i16 = 1;

    fn read(batch: BatchView<'_>) -> Option<EndTxnMarker> {
        let record = Records::new(batch.payload(), batch.count().min(1)).next()?.ok()?;
        let (_, kind) = record.key?.split_first_chunk::<2>()?;
        let kind = i16::from_be_bytes(*kind.first_chunk()?);
        if kind != Self::ABORT && kind != Self::COMMIT {
            return None;
        }
        let (_, epoch) = record.value?.split_first_chunk::<2>()?;
        Some(EndTxnMarker { coordinator_epoch: i32::from_be_bytes(*epoch.first_chunk()?) })
    }
}

// Former names.
#[doc(hidden)]
pub use self::{AppendDecision as Verdict, BatchMetadata as BatchMark};

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_records::batch::BatchHeader;
    use proptest::prelude::*;

    fn batch(epoch: i16, sequence: i32, count: i32, base_offset: i64) -> bytes::BytesMut {
        let fields = BatchHeader {
            base_offset,
            producer_id: 7,
            producer_epoch: epoch,
            base_sequence: sequence,
            ..BatchHeader::new(count, 1000)
        };
        fields.encode(&[])
    }

    fn append(
        producers: &mut Producers,
        epoch: i16,
        sequence: i32,
        count: i32,
        at: i64,
    ) -> Result<AppendDecision, AppendError> {
        let bytes = batch(epoch, sequence, count, at);
        let view = BatchView::new(&bytes).unwrap();
        let decision = producers.check(view, Origin::Client, false)?;
        if decision == AppendDecision::Append {
            producers.apply(view);
        }
        Ok(decision)
    }

    #[test]
    fn duplicates_are_detected_among_the_last_five_batches() {
        let mut p = Producers::default();
        for i in 0..6 {
            assert_eq!(append(&mut p, 0, i * 10, 10, i64::from(i) * 10).unwrap(), AppendDecision::Append);
        }
        for i in 1..6 {
            let AppendDecision::Duplicate(retained) = append(&mut p, 0, i * 10, 10, 900).unwrap() else {
                panic!("duplicate not detected")
            };
            assert_eq!((retained.first_offset(), retained.last_offset), (i64::from(i) * 10, i64::from(i) * 10 + 9));
        }
        assert!(matches!(append(&mut p, 0, 0, 10, 900), Err(AppendError::OutOfOrderSequence { last: 59, .. })));
        // A batch with the same first sequence but another length is not a duplicate.
        assert!(matches!(append(&mut p, 0, 50, 5, 900), Err(AppendError::OutOfOrderSequence { .. })));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let mut p = Producers::default();
        append(&mut p, 0, i32::MAX - 1, 2, 0).unwrap();
        append(&mut p, 0, 0, 3, 2).unwrap();
        assert_eq!(p.get(7).unwrap().last_sequence(), 2);
        let mut p = Producers::default();
        append(&mut p, 0, i32::MAX - 1, 5, 0).unwrap();
        assert_eq!(p.get(7).unwrap().last_sequence(), 2);
        assert!(matches!(append(&mut p, 0, i32::MAX - 1, 5, 9).unwrap(), AppendDecision::Duplicate(_)));
        append(&mut p, 0, 3, 1, 5).unwrap();
    }

    #[test]
    fn old_epochs_are_fenced_and_a_new_epoch_starts_at_sequence_zero() {
        let mut p = Producers::default();
        append(&mut p, 3, 40, 1, 0).unwrap();
        assert!(matches!(append(&mut p, 2, 41, 1, 1), Err(AppendError::InvalidProducerEpoch { current: 3, .. })));
        assert!(matches!(append(&mut p, 4, 41, 1, 1), Err(AppendError::OutOfOrderSequence { .. })));
        append(&mut p, 4, 0, 1, 1).unwrap();
        // The old epoch's batch is no duplicate any more.
        assert!(matches!(append(&mut p, 3, 40, 1, 2), Err(AppendError::InvalidProducerEpoch { .. })));
    }

    #[test]
    fn unknown_producers_start_at_any_sequence_and_expire() {
        let mut p = Producers::default();
        append(&mut p, 0, 500, 1, 0).unwrap();
        assert!(p.expire(1999, 1000).is_empty());
        assert_eq!(p.expire(2000, 1000), vec![7]);
        append(&mut p, 0, 3, 1, 0).unwrap();
    }

    #[test]
    fn unknown_producers_are_rejected_after_a_gap() {
        let mut p = Producers::default();
        let bytes = batch(0, 10, 10, 0);
        let second = BatchView::new(&bytes).unwrap();
        let rejected = p.check(second, Origin::Client, true);
        assert!(matches!(rejected, Err(AppendError::OutOfOrderSequence { last: NO_SEQUENCE, .. })));
        // The rejected batch was a retry of one that is already in the log.
        append(&mut p, 0, 0, 10, 0).unwrap();
        assert_eq!(p.check(second, Origin::Client, true).unwrap(), AppendDecision::Append);
    }

    #[test]
    fn a_transactional_batch_needs_an_open_transaction() {
        let fields = BatchHeader {
            attributes: 0x10,
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 0,
            ..BatchHeader::new(1, 0)
        };
        let bytes = fields.encode(&[]);
        let view = BatchView::new(&bytes).unwrap();
        let mut p = Producers::default();
        assert!(matches!(p.check(view, Origin::Client, false), Err(AppendError::InvalidTxnState { .. })));
        p.apply(view);
        assert_eq!(p.first_open_txn(), Some(0));
        assert!(p.expire(i64::MAX, 0).is_empty());
    }

    /// A reference implementation that keeps every batch.
    #[derive(Default)]
    struct Model {
        epoch: Option<i16>,
        batches: Vec<(i32, i32, i64)>,
    }

    impl Model {
        fn append(&mut self, epoch: i16, first: i32, count: i32, at: i64) -> Result<Option<i64>, ()> {
            let last = ((i64::from(first) + i64::from(count) - 1) % (1 << 31)) as i32;
            let Some(current) = self.epoch else {
                self.epoch = Some(epoch);
                self.batches.push((first, last, at));
                return Ok(None);
            };
            if epoch == current {
                let recent = self.batches.iter().rev().take(WINDOW).find(|b| (b.0, b.1) == (first, last));
                if let Some(duplicate) = recent {
                    return Ok(Some(duplicate.2));
                }
            }
            let next = self.batches.last().map_or(0, |b| ((i64::from(b.1) + 1) % (1 << 31)) as i32);
            if epoch < current || (epoch == current && first != next) || (epoch > current && first != 0) {
                return Err(());
            }
            if epoch > current {
                self.batches.clear();
                self.epoch = Some(epoch);
            }
            self.batches.push((first, last, at));
            Ok(None)
        }
    }

    proptest! {
        #[test]
        fn matches_the_model(
            start in prop_oneof![Just(0), Just(i32::MAX - 6)],
            steps in proptest::collection::vec((0i16..3, 0i32..12, 1i32..4), 1..60),
        ) {
            let (mut p, mut model) = (Producers::default(), Model::default());
            let mut at = 0;
            let mut epoch = 0;
            for (bump, back, count) in steps {
                let last = p.get(7).map_or(NO_SEQUENCE, Producer::last_sequence);
                let next = if last == NO_SEQUENCE { start } else { increment_sequence(last, 1) };
                // Mostly the right sequence, sometimes one from before, sometimes a new epoch.
                epoch += i16::from(bump == 2 && back == 0);
                let sequence = if back < 6 { next } else { increment_sequence(next, 6 - back) };
                let sequence = if bump == 2 && back == 0 { 0 } else { sequence };
                let got = append(&mut p, epoch, sequence, count, at);
                let want = model.append(epoch, sequence, count, at);
                match (got, want) {
                    (Ok(AppendDecision::Append), Ok(None)) => at += i64::from(count),
                    (Ok(AppendDecision::Duplicate(retained)), Ok(Some(first))) => prop_assert_eq!(retained.first_offset(), first),
                    (Err(_), Err(())) => {}
                    (got, want) => prop_assert!(false, "{:?} against {:?}", got, want),
                }
                let producer = p.get(7).unwrap();
                let mut bytes = Vec::new();
                producer.encode(&mut bytes);
                prop_assert_eq!(Producer::decode(&bytes), Some(*producer));
            }
        }
    }
}
