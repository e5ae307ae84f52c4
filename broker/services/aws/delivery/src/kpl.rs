//! Unpacks the aggregates of the Kinesis Producer Library.
//!
//! ```text
//! F3 89 9A C2 | AggregatedRecord (protobuf) | MD5 of the protobuf (16 bytes)
//! ```

use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;

pub const MAGIC: [u8; 4] = [0xF3, 0x89, 0x9A, 0xC2];
const DIGEST_BYTES: usize = 16;

#[derive(Message)]
struct Aggregate {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    partition_keys: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    records: Vec<Entry>,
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

/// The user records of an aggregate. As in the KCL, anything but an intact aggregate is an ordinary record: `None`.
pub fn deaggregate(data: &Bytes) -> Option<Vec<UserRecord>> {
    let (message, digest) = data.strip_prefix(&MAGIC)?.split_last_chunk::<DIGEST_BYTES>()?;
    if Md5::digest(message)[..] != digest[..] {
        return None;
    }

    let Aggregate { partition_keys, records } = Aggregate::decode(data.slice_ref(message)).ok()?;
    if records.is_empty() {
        return None;
    }

    records.into_iter().map(|entry| unpack(entry, &partition_keys)).collect()
}

fn unpack(entry: Entry, partition_keys: &[Bytes]) -> Option<UserRecord> {
    let key = partition_keys.get(usize::try_from(entry.partition_key_index?).ok()?)?.clone();
    Some(UserRecord { key, data: entry.data? })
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
