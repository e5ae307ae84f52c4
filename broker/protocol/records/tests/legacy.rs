//! Converts messages that are built from Kafka's description of the formats 0 and 1.
#![allow(clippy::unwrap_used)]

use bytes::{BufMut, Bytes, BytesMut};
use millrace_records::compression::compress;
use millrace_records::legacy::{LegacyError, up_convert};
use millrace_records::{BatchHeader, Batches, Compression, DecodeError, OwnedRecord};
use proptest::collection::vec;
use proptest::prelude::*;

const LOG_APPEND_TIME: u8 = 0x08;
const CODECS: [Compression; 3] = [Compression::Gzip(-1), Compression::Snappy, Compression::Lz4(1)];

fn record(offset: i64, timestamp: i64) -> OwnedRecord {
    let value = Some(Bytes::from(format!("value {offset}")));
    OwnedRecord { offset, timestamp, key: Some(Bytes::from_static(b"key")), value, headers: Vec::new() }
}

fn entry(magic: u8, attributes: u8, record: &OwnedRecord) -> Vec<u8> {
    let mut message = vec![magic, attributes];
    if magic != 0 {
        message.put_i64(record.timestamp);
    }
    for field in [&record.key, &record.value] {
        message.put_i32(field.as_ref().map_or(-1, |bytes| bytes.len() as i32));
        message.put_slice(field.as_deref().unwrap_or_default());
    }

    let mut crc = flate2::Crc::new();
    crc.update(&message);

    let mut entry = Vec::new();
    entry.put_i64(record.offset);
    entry.put_i32(message.len() as i32 + 4);
    entry.put_u32(crc.sum());
    entry.put_slice(&message);
    entry
}

fn entries(magic: u8, records: &[OwnedRecord]) -> Vec<u8> {
    records.iter().flat_map(|record| entry(magic, 0, record)).collect()
}

fn wrapper(magic: u8, attributes: u8, offset: i64, compressed: &[u8]) -> Vec<u8> {
    let value = Some(Bytes::copy_from_slice(compressed));
    entry(magic, attributes, &OwnedRecord { key: None, value, ..record(offset, 999) })
}

/// In format 1, the inner offsets are relative to `base`.
fn compressed(magic: u8, attributes: u8, codec: Compression, base: i64, records: &[OwnedRecord]) -> Vec<u8> {
    let base = if magic == 0 { 0 } else { base };
    let inner = Vec::from_iter(records.iter().map(|of| OwnedRecord { offset: of.offset - base, ..of.clone() }));

    let inner = entries(magic, &inner);
    wrapper(magic, attributes | codec.id(), records.last().unwrap().offset, &compress(codec, &inner).unwrap())
}

/// The records of each batch.
fn convert(bytes: &[u8]) -> Result<Vec<Vec<OwnedRecord>>, LegacyError> {
    let mut batches = Vec::new();
    for batch in Batches::new(up_convert(BytesMut::from(bytes))?.freeze()) {
        let batch = batch.unwrap();
        assert!(batch.view().crc_matches() && !batch.view().has_producer_id());

        let records = batch.records(u64::MAX).unwrap();
        assert_eq!(records.last().map(|last| last.offset), Some(batch.view().last_offset()));
        batches.push(records);
    }
    Ok(batches)
}

fn with_timestamp(records: &[OwnedRecord], timestamp: i64) -> Vec<OwnedRecord> {
    records.iter().map(|record| OwnedRecord { timestamp, ..record.clone() }).collect()
}

/// Compaction has left gaps.
fn records() -> impl Strategy<Value = Vec<OwnedRecord>> {
    let field = || proptest::option::of(vec(any::<u8>(), 0..20).prop_map(Bytes::from));
    vec((1..1_000i64, 0..1i64 << 42, field(), field()), 1..10).prop_map(|drawn| {
        let mut offset = 1 << 33;
        let mut records = Vec::new();
        for (step, timestamp, key, value) in drawn {
            offset += step;
            records.push(OwnedRecord { offset, timestamp, key, value, headers: Vec::new() });
        }
        records
    })
}

proptest! {
    #[test]
    fn records_survive_in_every_format_and_codec(records in records(), magic in 0..2u8) {
        let expected = vec![if magic == 0 { with_timestamp(&records, -1) } else { records.clone() }];

        prop_assert_eq!(&convert(&entries(magic, &records)).unwrap(), &expected);
        for codec in CODECS {
            prop_assert_eq!(&convert(&compressed(magic, 0, codec, 1 << 33, &records)).unwrap(), &expected);
        }
    }
}

#[test]
fn log_append_time_comes_from_the_outer_message() {
    let records = [record(5, 10), record(6, 11)];
    let bytes = compressed(1, LOG_APPEND_TIME, CODECS[0], 5, &records);
    assert_eq!(convert(&bytes).unwrap(), [with_timestamp(&records, 999)]);

    // A batch has only one append time.
    let records = [record(5, 10), record(6, 10), record(7, 11)];
    let bytes = Vec::from_iter(records.iter().flat_map(|record| entry(1, LOG_APPEND_TIME, record)));
    assert_eq!(convert(&bytes).unwrap(), [&records[..2], &records[2..]]);
}

#[test]
fn format_0_may_have_the_wrong_lz4_header_checksum() {
    let records = [record(5, -1)];
    let inner = entries(0, &records);

    // Kafka hashed the frame's magic number too (KIP-57). The only block is not compressed.
    let mut frame = vec![0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x1a];
    frame.put_u32_le(inner.len() as u32 | 1 << 31);
    frame.put_slice(&inner);
    frame.put_u32_le(0);

    assert_eq!(convert(&wrapper(0, 3, 5, &frame)).unwrap(), [records]);
    assert!(convert(&wrapper(1, 3, 5, &frame)).is_err());
}

#[test]
fn an_incomplete_entry_is_dropped_and_format_2_is_unchanged() {
    let old = entry(1, 0, &record(5, 10));
    let new = BatchHeader { base_offset: 6, count: 0, ..BatchHeader::new(1, 11) }.encode(&[]);

    for cut in 0..old.len() {
        let only_new = [&new[..], &old[..cut]].concat();
        assert_eq!(up_convert(BytesMut::from(&only_new[..])).unwrap(), new);

        let both = [&old[..], &only_new].concat();
        assert!(up_convert(BytesMut::from(&both[..])).unwrap().ends_with(&new));
    }
}

#[test]
fn a_batch_ends_at_its_size_limit_and_before_a_wide_gap() {
    let large = |offset| OwnedRecord { value: Some(vec![0; 40 << 10].into()), ..record(offset, 10) };
    let records = [large(0), large(1), record(2, 10), record(1 << 32, 10)];

    assert_eq!(convert(&entries(1, &records)).unwrap(), [&records[..2], &records[2..3], &records[3..]]);
}

#[test]
fn invalid_messages_are_errors() {
    let mut damaged = entry(1, 0, &record(5, 10));
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(convert(&damaged), Err(LegacyError::Checksum(5)));
    assert_eq!(convert(&entry(3, 0, &record(5, 10))), Err(LegacyError::Magic(3)));
    assert_eq!(convert(&entry(1, 4, &record(5, 10))), Err(DecodeError::Compression.into()));

    let reversed = compressed(1, 0, CODECS[0], 5, &[record(6, 10), record(5, 10)]);
    assert_eq!(convert(&reversed), Err(LegacyError::Offsets));

    let inner = entry(1, 0, &record(0, 10));
    for cut in [0, inner.len() - 1] {
        let bytes = wrapper(1, 1, 5, &compress(CODECS[0], &inner[..cut]).unwrap());
        assert_eq!(convert(&bytes), Err(DecodeError::Truncated.into()));
    }
}
