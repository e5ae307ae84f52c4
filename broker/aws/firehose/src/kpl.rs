//! Unpacks the aggregates of the Kinesis Producer Library.
//!
//! ```text
//! F3 89 9A C2 | AggregatedRecord (protobuf) | MD5 of the protobuf (16 bytes)
//! ```

use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;

use crate::record::{Origin, Record};

const MAGIC: [u8; 4] = [0xF3, 0x89, 0x9A, 0xC2];
const DIGEST_BYTES: usize = 16;

#[derive(Message)]
struct Aggregate {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    partition_keys: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    records: Vec<UserRecord>,
}

#[derive(Message)]
struct UserRecord {
    #[prost(uint64, optional, tag = "1")]
    partition_key_index: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
}

/// The user records of an aggregate. As in the KCL, anything but an intact aggregate is an ordinary record: `None`.
pub fn deaggregate(record: &Record) -> Option<Vec<Record>> {
    let (message, digest) = record.data.strip_prefix(&MAGIC)?.split_last_chunk::<DIGEST_BYTES>()?;
    if Md5::digest(message)[..] != digest[..] {
        return None;
    }

    let Aggregate { partition_keys, records } = Aggregate::decode(record.data.slice_ref(message)).ok()?;
    if records.is_empty() {
        return None;
    }

    let unpack = |(user, subsequence): (UserRecord, u32)| {
        let key = partition_keys.get(usize::try_from(user.partition_key_index?).ok()?)?.clone();
        Some(Record { origin: Origin { subsequence, ..record.origin }, key, data: user.data?, compressed: None })
    };
    records.into_iter().zip(0..).map(unpack).collect()
}

/// Frames a protobuf message as an aggregate.
#[cfg(any(test, fuzzing))]
pub fn frame(message: &[u8]) -> Record {
    Record { data: [&MAGIC, message, &Md5::digest(message)[..]].concat().into(), ..Record::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One key, "k", and the records "ab" and "".
    const MESSAGE: &[u8] = b"\x0a\x01k\x1a\x06\x08\x00\x1a\x02ab\x1a\x04\x08\x00\x1a\x00";

    #[test]
    fn an_aggregate_yields_its_records_in_order() {
        let records = deaggregate(&frame(MESSAGE)).unwrap();
        let fields: Vec<_> = records.iter().map(|r| (r.origin.subsequence, &r.key[..], &r.data[..])).collect();
        assert_eq!(fields, [(0, &b"k"[..], &b"ab"[..]), (1, b"k", b"")]);
    }

    #[test]
    fn a_damaged_aggregate_is_an_ordinary_record() {
        let intact = frame(MESSAGE).data;
        for at in 0..intact.len() {
            let mut flipped = intact.to_vec();
            flipped[at] ^= 1;
            assert_eq!(deaggregate(&Record { data: flipped.into(), ..Record::default() }), None);
            assert_eq!(deaggregate(&Record { data: intact.slice(..at), ..Record::default() }), None);
        }
        assert_eq!(deaggregate(&frame(b"\x0a\x01k\x1a\x04\x08\x01\x1a\x00")), None, "key index out of range");
        assert_eq!(deaggregate(&frame(b"")), None);
    }
}
