//! Extent rows: where a run of one log's batches is stored, and the metadata of each batch.
//!
//! ```text
//! 'X' ‖ log u64 ‖ last offset u64  →  version u8 ‖ class u8 ‖ bucket u32 ‖ file u64 ‖ count varint ‖ batches ‖
//!                                      [places (`place.rs`)]
//! batch:  gap ‖ last offset delta ‖ leader epoch delta ‖ max timestamp delta (zigzag varints) ‖ size varint
//! ```

use std::ops::Range;

use super::batch::data_key;
use super::bucket::{BucketId, FileId};
use super::codec::{Reader, VERSION, put_varint, unzigzag, zigzag};
use super::place::Places;
use crate::api::{BatchMeta, PlogId, RetentionClass};

/// A run of batches of one log in one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExtentRow {
    pub bucket: BucketId,
    pub file: u64,
    pub batches: Vec<BatchMeta>,
    /// `None` if the row was written before format 3. Its batches are then read through RocksDB.
    pub places: Option<Places>,
}

impl ExtentRow {
    pub(crate) fn key(log: PlogId, last_offset: i64) -> Vec<u8> {
        log_key(b'X', log, last_offset)
    }

    /// The key of one of the extent's batches.
    pub(crate) fn data_key(&self, log: PlogId, last_offset: i64) -> [u8; 24] {
        data_key(self.file, log, last_offset)
    }

    pub(crate) fn file_id(&self) -> FileId {
        (self.bucket, self.file)
    }

    /// The index of the first batch that ends at or after `offset`.
    pub(crate) fn index_of(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.last_offset < offset)
    }

    /// The row of some of the batches.
    pub(crate) fn slice(&self, batches: Range<usize>) -> ExtentRow {
        let places = self
            .places
            .as_ref()
            .map(|places| Places { of_batches: places.of_batches[batches.clone()].to_vec(), ..*places });
        ExtentRow { bucket: self.bucket, file: self.file, batches: self.batches[batches].to_vec(), places }
    }

    /// The row of the batches that end at or after `offset`.
    pub(crate) fn starting_at(&self, offset: i64) -> ExtentRow {
        self.slice(self.index_of(offset)..self.batches.len())
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.batches.iter().map(|b| u64::from(b.size)).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(24 + self.batches.len() * 16);
        out.extend_from_slice(&[VERSION, self.bucket.class as u8]);
        out.extend_from_slice(&self.bucket.number.to_le_bytes());
        out.extend_from_slice(&self.file.to_le_bytes());
        put_varint(&mut out, self.batches.len() as u64);

        let mut before = BatchMeta { base_offset: 0, last_offset: -1, leader_epoch: 0, max_timestamp: 0, size: 0 };
        for batch in &self.batches {
            put_varint(&mut out, zigzag(batch.base_offset - before.last_offset - 1));
            put_varint(&mut out, zigzag(batch.last_offset - batch.base_offset));
            put_varint(&mut out, zigzag(i64::from(batch.leader_epoch) - i64::from(before.leader_epoch)));
            put_varint(&mut out, zigzag(batch.max_timestamp.wrapping_sub(before.max_timestamp)));
            put_varint(&mut out, u64::from(batch.size));
            before = *batch;
        }

        if let Some(places) = &self.places {
            places.encode(&self.batches, &mut out);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<ExtentRow> {
        let mut reader = Reader(bytes);
        if reader.u8()? != VERSION {
            return None;
        }

        let class = RetentionClass::from_number(reader.u8()?)?;
        let bucket = BucketId { class, number: u32::from_le_bytes(reader.take()?) };
        let file = u64::from_le_bytes(reader.take()?);
        let count = reader.varint()? as usize;
        let mut batches = Vec::with_capacity(count.min(bytes.len()));
        let mut last = -1i64;
        let mut epoch = 0i64;
        let mut timestamp = 0i64;

        for _ in 0..count {
            let base = last.checked_add(1)?.checked_add(unzigzag(reader.varint()?))?;
            last = base.checked_add(unzigzag(reader.varint()?))?;
            epoch = epoch.checked_add(unzigzag(reader.varint()?))?;
            timestamp = timestamp.wrapping_add(unzigzag(reader.varint()?));

            let size = reader.varint()? as u32;
            batches.push(BatchMeta {
                base_offset: base,
                last_offset: last,
                leader_epoch: epoch as i32,
                max_timestamp: timestamp,
                size,
            });
        }

        let places = if reader.0.is_empty() { None } else { Some(Places::decode(&mut reader, &batches)?) };
        Some(ExtentRow { bucket, file, batches, places })
    }
}

pub(crate) fn log_key(tag: u8, log: PlogId, offset: i64) -> Vec<u8> {
    let mut key = Vec::with_capacity(17);
    key.push(tag);
    key.extend_from_slice(&log.to_be_bytes());
    key.extend_from_slice(&offset.max(0).to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::{Place, Slot};
    use proptest::prelude::*;

    fn place() -> impl Strategy<Value = Place> {
        let slot = || (0..1u64 << 40, any::<u32>()).prop_map(|(start, lead)| Slot { start, lead });
        let fields = (slot(), any::<u32>(), prop::option::of(slot()));
        fields.prop_map(|(slot, checksum, journal_copy)| Place { slot, checksum, journal_copy })
    }

    fn meta() -> impl Strategy<Value = BatchMeta> {
        (0..1i64 << 50, 0..1i64 << 30, any::<i32>(), any::<i64>(), any::<u32>()).prop_map(
            |(base_offset, count, leader_epoch, max_timestamp, size)| BatchMeta {
                base_offset,
                last_offset: base_offset + count,
                leader_epoch,
                max_timestamp,
                size,
            },
        )
    }

    proptest! {
        #[test]
        fn extent_rows_round_trip(all in prop::collection::vec((meta(), place()), 0..20), number: u32, file: u64) {
            let bucket = BucketId { class: RetentionClass::Day, number };
            let (batches, of_batches): (Vec<_>, Vec<_>) = all.into_iter().unzip();
            let single = of_batches.iter().map(|place| Place { journal_copy: None, ..*place }).collect();
            let without_copies = Places { of_batches: single, journal_bucket: None };
            let with_copies = Places { of_batches, journal_bucket: Some(bucket) };

            for places in [None, Some(without_copies), Some(with_copies)] {
                let row = ExtentRow { bucket, file, batches: batches.clone(), places };
                prop_assert_eq!(ExtentRow::decode(&row.encode()), Some(row));
            }
        }

        #[test]
        fn keys_sort_by_log_and_offset(a: (u64, u32), b: (u64, u32)) {
            let key = |x: (u64, u32)| ExtentRow::key(x.0, i64::from(x.1));
            prop_assert_eq!(a.cmp(&b), key(a).cmp(&key(b)));
        }
    }
}
