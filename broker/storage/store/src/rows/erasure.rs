//! Erasure rows: dead bytes that are still on the disk. Each is committed together with the change that made them dead.
//!
//! ```text
//! 'E' ‖ class u8 ‖ bucket u32 ‖ file u64 ‖ sequence u64  →  a part of a data file
//! 'D'                                                    →  the journal
//! value:  version u8 ‖ dead since u64 (ms since 1970) ‖ bytes varint ‖ has unknown places u8 ‖ ranges
//! range:  distance from the end of the previous one (zigzag varint) ‖ length varint
//! ```

use std::ops::Range;

use super::bucket::{BucketId, FileId};
use super::codec::{Reader, VERSION, put_varint, unzigzag, zigzag};

pub(crate) const JOURNAL_ERASURE_KEY: &[u8] = b"D";

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ErasureRow {
    pub since_ms: u64,
    /// Bytes of the dead batches, without journal copies.
    pub bytes: u64,
    /// Some dead bytes are not in `ranges`, so only a merge erases them.
    pub has_unknown_places: bool,
    pub ranges: Vec<Range<u64>>,
}

impl ErasureRow {
    pub(crate) fn key((bucket, file): FileId, sequence: u64) -> Vec<u8> {
        [bucket.key(b'E').as_slice(), &file.to_be_bytes(), &sequence.to_be_bytes()].concat()
    }

    /// The file and the sequence number.
    pub(crate) fn parse_key(key: &[u8]) -> Option<(FileId, u64)> {
        let (rest, sequence) = key.split_last_chunk()?;
        let file = u64::from_be_bytes(*rest.last_chunk()?);
        Some(((BucketId::of_key(key)?, file), u64::from_be_bytes(*sequence)))
    }

    /// Adds a range, and joins it to the last one if they touch.
    pub(crate) fn add_range(&mut self, range: Range<u64>) {
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.since_ms.to_le_bytes());
        put_varint(&mut out, self.bytes);
        out.push(u8::from(self.has_unknown_places));

        let mut end = 0;
        for range in &self.ranges {
            put_varint(&mut out, zigzag(range.start as i64 - end as i64));
            put_varint(&mut out, range.end - range.start);
            end = range.end;
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<ErasureRow> {
        let mut reader = Reader(bytes);
        if reader.u8()? != VERSION {
            return None;
        }
        let since_ms = u64::from_le_bytes(reader.take()?);
        let bytes = reader.varint()?;
        let has_unknown_places = reader.u8()? != 0;

        let mut ranges = Vec::new();
        let mut end = 0u64;
        while !reader.0.is_empty() {
            let start = end.checked_add_signed(unzigzag(reader.varint()?))?;
            end = start.checked_add(reader.varint()?)?;
            ranges.push(start..end);
        }
        Some(ErasureRow { since_ms, bytes, has_unknown_places, ranges })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::RetentionClass;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn erasure_rows_round_trip(since_ms: u64, bytes: u64, has_unknown_places: bool, ranges: Vec<(u32, u32)>) {
            let ranges = ranges.into_iter().map(|(at, len)| u64::from(at)..u64::from(at) + u64::from(len)).collect();
            let row = ErasureRow { since_ms, bytes, has_unknown_places, ranges };
            prop_assert_eq!(ErasureRow::decode(&row.encode()), Some(row));
        }

        #[test]
        fn keys_round_trip(number: u32, file: u64, sequence: u64) {
            let file = (BucketId { class: RetentionClass::Week, number }, file);
            prop_assert_eq!(ErasureRow::parse_key(&ErasureRow::key(file, sequence)), Some((file, sequence)));
        }
    }
}
