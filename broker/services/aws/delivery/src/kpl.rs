//! Unpacks the aggregates of the Kinesis Producer Library.
//!
//! ```text
//! F3 89 9A C2 | AggregatedRecord (protobuf) | MD5 of the protobuf (16 bytes)
//! ```

use std::ops::Range;

use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

pub const MAGIC: [u8; 4] = [0xF3, 0x89, 0x9A, 0xC2];
const DIGEST_BYTES: usize = 16;

/// The fields of `AggregatedRecord`.
const PARTITION_KEYS: u32 = 1;
const RECORDS: u32 = 3;

/// Yields the user records one at a time, because all of them take up to 30 times the memory of their aggregate.
pub struct Aggregate {
    message: Bytes,
    partition_keys: Vec<Range<u32>>,
    /// Of the next field.
    position: usize,
}

#[derive(Message)]
struct Entry {
    #[prost(uint64, optional, tag = "1")]
    partition_key_index: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct UserRecord {
    pub key: Bytes,
    pub data: Bytes,
}

impl Aggregate {
    /// As in the KCL, anything but an intact aggregate is an ordinary record: `None`.
    pub fn parse(data: &Bytes) -> Option<Aggregate> {
        let (message, digest) = data.strip_prefix(&MAGIC)?.split_last_chunk::<DIGEST_BYTES>()?;
        if Md5::digest(message)[..] != digest[..] {
            return None;
        }

        let mut aggregate = Aggregate { message: data.slice_ref(message), partition_keys: Vec::new(), position: 0 };
        let mut highest_index = None;
        while aggregate.position < message.len() {
            match aggregate.next_field()? {
                (PARTITION_KEYS, key) => aggregate.partition_keys.push(key.start as u32..key.end as u32),
                (RECORDS, entry) => highest_index = highest_index.max(Some(aggregate.entry(entry)?.0)),
                _ => {}
            }
        }

        aggregate.position = 0;
        (highest_index? < aggregate.partition_keys.len()).then_some(aggregate)
    }

    /// A field's number and the place of its value, which is empty for one that is skipped.
    fn next_field(&mut self) -> Option<(u32, Range<usize>)> {
        let mut rest = &self.message[self.position..];
        let (number, wire_type) = decode_key(&mut rest).ok()?;

        let length = match (number, wire_type) {
            (_, WireType::LengthDelimited) => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
            (PARTITION_KEYS | RECORDS, _) => return None,
            _ => skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok().map(|()| 0)?,
        };

        let start = self.message.len() - rest.len();
        self.position = start + rest.get(..length)?.len();
        Some((number, start..self.position))
    }

    /// The index of the key, and the data.
    fn entry(&self, place: Range<usize>) -> Option<(usize, Bytes)> {
        let entry = Entry::decode(self.message.slice(place)).ok()?;
        Some((usize::try_from(entry.partition_key_index?).ok()?, entry.data?))
    }
}

/// [`Aggregate::parse`] has checked every field, so only the end of the message ends the records.
impl Iterator for Aggregate {
    type Item = UserRecord;

    fn next(&mut self) -> Option<UserRecord> {
        loop {
            if let (RECORDS, place) = self.next_field()? {
                let (index, data) = self.entry(place)?;
                let key = &self.partition_keys[index];
                return Some(UserRecord { key: self.message.slice(key.start as usize..key.end as usize), data });
            }
        }
    }
}

/// All user records at once. See [`Aggregate::parse`].
pub fn deaggregate(data: &Bytes) -> Option<Vec<UserRecord>> {
    Aggregate::parse(data).map(Iterator::collect)
}

/// Frames a protobuf message as an aggregate.
#[cfg(any(test, fuzzing))]
pub fn frame(message: &[u8]) -> Bytes {
    [&MAGIC, message, &Md5::digest(message)[..]].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One key, "k", and the records "ab" and "".
    const MESSAGE: &[u8] = b"\x0a\x01k\x1a\x06\x08\x00\x1a\x02ab\x1a\x04\x08\x00\x1a\x00";

    #[test]
    fn an_aggregate_yields_its_records_in_order() {
        let records = deaggregate(&frame(MESSAGE)).unwrap();
        let fields: Vec<_> = records.iter().map(|r| (&r.key[..], &r.data[..])).collect();
        assert_eq!(fields, [(&b"k"[..], &b"ab"[..]), (b"k", b"")]);
    }

    #[test]
    fn a_damaged_aggregate_is_an_ordinary_record() {
        let intact = frame(MESSAGE);
        for at in 0..intact.len() {
            let mut flipped = intact.to_vec();
            flipped[at] ^= 1;
            assert_eq!(deaggregate(&flipped.into()), None);
            assert_eq!(deaggregate(&intact.slice(..at)), None);
        }
        assert_eq!(deaggregate(&frame(b"\x0a\x01k\x1a\x04\x08\x01\x1a\x00")), None, "key index out of range");
        assert_eq!(deaggregate(&frame(b"")), None);
    }
}
