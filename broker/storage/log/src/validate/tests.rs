use bytes::BytesMut;
use millrace_metadata::config::{CleanupPolicy, CompressionType, TopicConfig};
use millrace_records::batch::BatchHeader;
use millrace_records::record::{Record, put_record};
use proptest::prelude::*;

use super::*;
use crate::testing::{Entry, builder, decode, encode};

const NOW: i64 = 1_700_000_000_000;

fn run(config: &TopicConfig, api_version: i16, records: &mut BytesMut) -> Result<Validated, AppendError> {
    validate(records, ValidateSpec { config, origin: Origin::Client, api_version, now_ms: NOW })
}

fn check(records: &mut BytesMut) -> Result<Validated, AppendError> {
    run(&TopicConfig::default(), 9, records)
}

fn entries(n: usize) -> Vec<Entry> {
    (0..n).map(|i| (Some(vec![i as u8]), Some(vec![7; i * 10]), NOW - i as i64)).collect()
}

fn is_invalid(result: Result<Validated, AppendError>) -> bool {
    matches!(result, Err(AppendError::InvalidRecord { .. }))
}

/// A batch whose header does not match its records.
fn forged(change: impl FnOnce(&mut BatchHeader)) -> BytesMut {
    let good = encode(Compression::None, &entries(3));
    let view = BatchView::new(&good).unwrap();
    let mut fields = BatchHeader::new(3, NOW);
    change(&mut fields);
    fields.encode(view.payload())
}

/// A batch with these offset deltas. Its values have sizes around the boundaries of varints and buffers.
fn with_deltas(codec: Compression, deltas: impl ExactSizeIterator<Item = i32>) -> BytesMut {
    let mut header = BatchHeader::new(deltas.len() as i32, NOW);
    let mut payload = Vec::new();
    for (index, offset_delta) in deltas.enumerate() {
        let value = vec![index as u8; if index == 2 { 20_000 } else { index % 70 }];
        let record = Record { timestamp_delta: -(index as i64), offset_delta, key: None, value: Some(&value) };
        put_record(&mut payload, record, &[("h", Some(b"v"))]);
    }
    header.attributes |= i16::from(codec.id());
    header.encode(&compression::compress(codec, &payload).unwrap())
}

#[test]
fn offset_deltas_are_renumbered_if_the_codec_changes_and_rejected_otherwise() {
    use CompressionType::*;
    let wrong: [fn(i32) -> i32; 4] = [|_| 0, |index| -index, |index| index + 1, |index| i32::MAX - index];
    for (from, delta) in Compression::ALL.into_iter().flat_map(|from| wrong.map(|delta| (from, delta))) {
        for compression_type in [Producer, Uncompressed, Gzip, Snappy, Lz4, Zstd] {
            let config = TopicConfig { compression_type, ..TopicConfig::default() };
            let mut records = with_deltas(from, (0..200).map(delta));
            let result = run(&config, 9, &mut records);
            if topic_compression(&config).is_none_or(|to| to.id() == from.id()) {
                assert!(is_invalid(result), "{from:?} to {compression_type:?}");
                continue;
            }
            assert_eq!(result.unwrap().record_count, 200);
            let (view, expected) = (BatchView::new(&records).unwrap(), with_deltas(Compression::None, 0..200));
            assert!(view.crc_matches());
            assert_eq!(compression::decompress(view.codec(), view.payload(), 1 << 20).unwrap(), expected[HEADER_LEN..]);
        }
    }
}

#[test]
fn valid_batches_of_every_codec_pass() {
    for codec in Compression::ALL {
        let mut records = encode(codec, &entries(50));
        let before = records.clone();
        let found = check(&mut records).unwrap();
        assert_eq!(found, Validated { record_count: 50, max_timestamp: NOW, log_append_time: -1 });
        assert_eq!(records, before, "{codec:?}");
    }
}

#[test]
fn a_truncated_payload_is_rejected_in_every_codec() {
    for codec in Compression::ALL {
        let whole = encode(codec, &entries(3));
        let payload = BatchView::new(&whole).unwrap().payload();
        let header = BatchHeader { attributes: codec.id().into(), ..BatchHeader::new(3, NOW) };
        assert!(check(&mut header.encode(payload)).is_ok());

        for len in 0..payload.len() {
            assert!(is_invalid(check(&mut header.encode(&payload[..len]))), "{codec:?}, {len} of {}", payload.len());
        }
    }
}

#[test]
fn errors_match_kafka() {
    assert!(is_invalid(check(&mut BytesMut::new())));
    assert!(is_invalid(check(&mut forged(|f| f.base_offset = 1))));
    assert!(is_invalid(check(&mut forged(|f| f.count = 0))));
    assert!(is_invalid(check(&mut forged(|f| f.count = 2))));
    assert!(is_invalid(check(&mut forged(|f| (f.count, f.last_offset_delta) = (2, 1)))));
    assert!(is_invalid(check(&mut forged(|f| (f.count, f.last_offset_delta) = (4, 3)))));
    assert!(is_invalid(check(&mut forged(|f| (f.count, f.last_offset_delta) = (i32::MIN, i32::MAX)))));
    assert!(is_invalid(check(&mut forged(|f| f.attributes = 0x20))));
    assert!(is_invalid(check(&mut forged(|f| f.attributes = 5))));
    assert!(is_invalid(check(&mut forged(|f| (f.producer_id, f.producer_epoch) = (1, 0)))));
    assert!(matches!(check(&mut forged(|f| f.attributes = 8)), Err(AppendError::InvalidTimestamp { .. })));

    let mut corrupt = encode(Compression::None, &entries(3));
    let last = corrupt.len() - 1;
    corrupt[last] ^= 1;
    assert!(matches!(check(&mut corrupt), Err(AppendError::Corrupt(_))));
    let mut short = encode(Compression::None, &entries(3));
    short[8..12].copy_from_slice(&13i32.to_be_bytes());
    assert!(matches!(check(&mut short), Err(AppendError::Corrupt(_))));
    short[8..12].copy_from_slice(&20i32.to_be_bytes());
    short.truncate(32);
    assert!(matches!(check(&mut short), Err(AppendError::Corrupt(_))));
    let mut old = encode(Compression::None, &entries(3));
    old[16] = 1;
    assert!(is_invalid(check(&mut old)));
    old[16] = 3;
    assert!(matches!(check(&mut old), Err(AppendError::Corrupt(_))));
}

#[test]
fn a_second_batch_is_rejected_and_a_partial_one_is_dropped() {
    let one = encode(Compression::None, &entries(3));
    let mut two = BytesMut::from(&[&one[..], &one[..]].concat()[..]);
    assert!(is_invalid(check(&mut two)));
    two.truncate(one.len() * 2 - 1);
    check(&mut two).unwrap();
    assert_eq!(two, one);
    let mut part = BytesMut::from(&one[..one.len() - 1]);
    assert!(is_invalid(check(&mut part)));
}

#[test]
fn sizes_are_limited() {
    let mut records = encode(Compression::None, &entries(30));
    let size = records.len();
    let config = TopicConfig { max_message_bytes: size as i32, ..TopicConfig::default() };
    run(&config, 9, &mut records).unwrap();
    let config = TopicConfig { max_message_bytes: size as i32 - 1, ..TopicConfig::default() };
    assert!(matches!(run(&config, 9, &mut records), Err(AppendError::TooLarge { .. })));
    let config = TopicConfig { segment_bytes: size as i32 - 1, ..TopicConfig::default() };
    assert!(matches!(run(&config, 9, &mut records), Err(AppendError::LargerThanSegment { .. })));
}

#[test]
fn no_limit_of_the_topic_rejects_a_coordinators_batch() {
    let small_batches = TopicConfig { max_message_bytes: 100, ..TopicConfig::default() };
    let small_segments = TopicConfig { segment_bytes: 100, ..TopicConfig::default() };
    let recompressed = TopicConfig { compression_type: CompressionType::Gzip, ..small_batches.clone() };
    let current_timestamps = TopicConfig { message_timestamp_before_max_ms: 0, ..TopicConfig::default() };

    for config in [&small_batches, &small_segments, &recompressed, &current_timestamps] {
        let spec = ValidateSpec { config, origin: Origin::Coordinator, api_version: i16::MAX, now_ms: NOW };
        let mut records = encode(Compression::None, &entries(30));
        assert_eq!(validate(&mut records, spec).unwrap().record_count, 30);
        assert!(records.len() > 100);
    }
}

#[test]
fn zstd_needs_version_seven() {
    let batch = encode(Compression::Zstd(3), &entries(3));
    let config = TopicConfig::default();
    assert!(matches!(run(&config, 6, &mut batch.clone()), Err(AppendError::UnsupportedCompression)));
    run(&config, 7, &mut batch.clone()).unwrap();
}

#[test]
fn compacted_topics_report_records_without_a_key() {
    let config =
        TopicConfig { cleanup_policy: CleanupPolicy { delete: false, compact: true }, ..TopicConfig::default() };
    let mut list = entries(4);
    list[1].0 = None;
    list[3].0 = None;
    for codec in Compression::ALL {
        let error = run(&config, 9, &mut encode(codec, &list)).unwrap_err();
        let AppendError::InvalidRecord { records, .. } = error else { panic!("{error:?}") };
        assert_eq!(records.iter().map(|r| r.index).collect::<Vec<_>>(), vec![1, 3]);
    }
}

#[test]
fn timestamps_must_be_within_the_topics_range() {
    let config = TopicConfig {
        message_timestamp_before_max_ms: 1000,
        message_timestamp_after_max_ms: 500,
        ..TopicConfig::default()
    };
    let at = |timestamp| {
        let mut list = entries(1);
        list[0].2 = timestamp;
        run(&config, 9, &mut encode(Compression::None, &list))
    };
    for good in [NOW - 1000, NOW, NOW + 500, -1] {
        at(good).unwrap();
    }
    for bad in [NOW - 1001, NOW + 501, -2] {
        assert!(matches!(at(bad), Err(AppendError::InvalidTimestamp { .. })));
    }
}

#[test]
fn log_append_time_updates_timestamp_and_crc() {
    let config = TopicConfig { message_timestamp_type: TimestampType::LogAppendTime, ..TopicConfig::default() };
    for codec in Compression::ALL {
        let mut records = encode(codec, &entries(5));
        let found = run(&config, 9, &mut records).unwrap();
        assert_eq!((found.max_timestamp, found.log_append_time), (NOW, NOW));
        let view = BatchView::new(&records).unwrap();
        assert!(view.crc_matches());
        assert_eq!((view.is_log_append_time(), view.max_timestamp()), (true, NOW));
    }
}

#[test]
fn a_wrong_max_timestamp_is_corrected() {
    let mut records = forged(|f| (f.base_timestamp, f.max_timestamp) = (NOW, NOW + 99_999_999_999));
    assert_eq!(check(&mut records).unwrap().max_timestamp, NOW);
    let view = BatchView::new(&records).unwrap();
    assert!(view.crc_matches() && view.max_timestamp() == NOW);
}

#[test]
fn every_codec_recompresses_to_every_other() {
    let types = [
        CompressionType::Uncompressed,
        CompressionType::Gzip,
        CompressionType::Snappy,
        CompressionType::Lz4,
        CompressionType::Zstd,
    ];
    for from in Compression::ALL {
        for (compression_type, to) in types.into_iter().zip(Compression::ALL) {
            let config = TopicConfig { compression_type, ..TopicConfig::default() };
            let mut records = builder(&entries(50)).producer(9, 2, 77).finish_compressed(from).unwrap();
            let before = decode(&records);
            run(&config, 9, &mut records).unwrap();
            let view = BatchView::new(&records).unwrap();
            assert_eq!(view.codec(), to.id());
            assert_eq!((view.producer_id(), view.producer_epoch(), view.base_sequence()), (9, 2, 77));
            assert_eq!(decode(&records), before);
            // The recompressed batch is itself valid.
            check(&mut records).unwrap();
        }
    }
}

#[test]
fn recompression_enforces_the_size_limit() {
    let config = TopicConfig {
        compression_type: CompressionType::Uncompressed,
        max_message_bytes: 2000,
        ..TopicConfig::default()
    };
    let list: Vec<Entry> = (0..10).map(|_| (None, Some(vec![1; 1000]), NOW)).collect();
    let mut records = encode(Compression::Zstd(3), &list);
    assert!(matches!(run(&config, 9, &mut records), Err(AppendError::TooLarge { .. })));
}

#[test]
fn only_compressed_records_are_limited_by_max_decompressed_message_bytes() {
    // Attributes, both deltas, the lengths of key and value, and the header count take one byte each. The two headers
    // take seven.
    let config = TopicConfig { max_decompressed_message_bytes: 6 + 7 + 50, ..TopicConfig::default() };
    for codec in Compression::ALL {
        let send = |bytes| run(&config, 9, &mut encode(codec, &[(None, Some(vec![1; bytes]), NOW)]));

        assert!(send(50).is_ok(), "{codec:?}");
        assert_eq!(is_invalid(send(51)), codec.id() != 0, "{codec:?}");
    }
}

#[test]
fn decompression_bombs_are_rejected() {
    let list: Vec<Entry> = (0..64).map(|_| (None, Some(vec![0; 1 << 20]), NOW)).collect();
    for codec in [Compression::Gzip(9), Compression::Zstd(3)] {
        let mut records = encode(codec, &list);
        assert!(matches!(check(&mut records), Err(AppendError::DecompressionLimitExceeded)), "{codec:?}");
    }
    // A count that cannot fit within the limit is rejected before decompression.
    let mut claims = encode(Compression::Gzip(-1), &entries(3));
    claims[23..27].copy_from_slice(&(i32::MAX - 1).to_be_bytes());
    claims[57..61].copy_from_slice(&i32::MAX.to_be_bytes());
    millrace_records::batch::update_crc(&mut claims);
    assert!(matches!(check(&mut claims), Err(AppendError::DecompressionLimitExceeded)));
}

fn arbitrary_entries() -> impl Strategy<Value = Vec<Entry>> {
    let bytes = || proptest::option::of(proptest::collection::vec(any::<u8>(), 0..40));
    proptest::collection::vec((bytes(), bytes(), (NOW - 1000)..(NOW + 1000)), 1..20)
}

proptest! {
    #[test]
    fn a_flipped_bit_is_detected_or_harmless(list in arbitrary_entries(), codec in 0usize..5, at in any::<prop::sample::Index>(), bit in 0u8..8) {
        let mut records = encode(Compression::ALL[codec], &list);
        let at = at.index(records.len());
        records[at] ^= 1 << bit;
        if check(&mut records).is_ok() {
            // Only the leader epoch may differ, which the leader sets anyway.
            prop_assert!((12..16).contains(&at), "byte {}", at);
            prop_assert_eq!(decode(&records), list);
        }
    }

    #[test]
    fn a_corrupt_byte_with_a_valid_crc_never_panics(
        list in arbitrary_entries(), codec in 0usize..5, at in any::<prop::sample::Index>(), with in any::<u8>(), recompress in any::<bool>(),
    ) {
        let mut records = encode(Compression::ALL[codec], &list);
        let at = at.index(records.len());
        records[at] = with;
        millrace_records::batch::update_crc(&mut records);
        let compression_type = if recompress { CompressionType::Lz4 } else { CompressionType::Producer };
        let config = TopicConfig { compression_type, ..TopicConfig::default() };
        if let Ok(found) = run(&config, 9, &mut records) {
            prop_assert_eq!(decode(&records).len(), found.record_count as usize);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), fix_header in any::<bool>()) {
        if fix_header && bytes.len() > 61 {
            let length = bytes.len() as i32 - 12;
            bytes[..8].fill(0);
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            bytes[16] = 2;
            millrace_records::batch::update_crc(&mut bytes);
        }
        let _ = check(&mut BytesMut::from(&bytes[..]));
    }
}
