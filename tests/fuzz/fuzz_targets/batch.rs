//! Record batch validation, compressed or not, never panics and stays within its work and memory budget.
//!
//! ```text
//! repair flag:u8 │ records
//! ```
//! Random bytes rarely have a valid checksum. If the flag's lowest bit is set, length, magic and checksum are repaired,
//! so that validation reaches the records.
#![no_main]

mod seeds;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use millrace_log::{Origin, ValidateSpec, validate};
use millrace_metadata::config::TopicConfig;
use millrace_records::compression::compress;
use millrace_records::record::{Record, put_record};
use millrace_records::{BatchHeader, Compression};

/// Size of a batch header.
const HEADER: usize = 61;
/// Some time in 2025, in milliseconds.
const NOW_MS: i64 = 1_750_000_000_000;

/// Three records in each codec, with and without the repair flag.
fn seed_corpus() {
    let mut records = Vec::new();
    for (offset_delta, value) in [Some(&b"value"[..]), None, Some(&[b'x'; 300][..])].into_iter().enumerate() {
        let record = Record { timestamp_delta: 1, offset_delta: offset_delta as i32, key: Some(b"key"), value };
        put_record(&mut records, record, &[("header", Some(b"h"))]);
    }
    let codecs =
        [Compression::None, Compression::Gzip(-1), Compression::Snappy, Compression::Lz4(9), Compression::Zstd(3)];
    seeds::write(codecs.into_iter().flat_map(|codec| {
        let payload = compress(codec, &records).expect("in-memory compression succeeds");
        let fields = BatchHeader { attributes: i16::from(codec.id()), ..BatchHeader::new(3, NOW_MS) };
        let batch = fields.encode(&payload);
        [0, 1].map(|repair| [&[repair][..], &batch].concat())
    }));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let [repair, records @ ..] = input else {
        return;
    };
    let mut records = BytesMut::from(records);
    if repair & 1 == 1 && records.len() >= HEADER {
        let len = records.len() as i32 - 12;
        records[..8].fill(0);
        records[8..12].copy_from_slice(&len.to_be_bytes());
        records[16] = 2;
        let crc = crc32c::crc32c(&records[21..]);
        records[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    let config = TopicConfig::default();
    let _ = validate(
        &mut records,
        ValidateSpec {
            config: &config,
            origin: Origin::Client,
            api_version: 9,
            now_ms: NOW_MS,
        },
    );
});
