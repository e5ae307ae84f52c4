//! Converting the old message formats never panics, and gives whole batches that need no further conversion.
//!
//! ```text
//! repair flag:u8 │ entries
//! ```
//! Random bytes rarely have a valid checksum. If the flag's lowest bit is set, the rest is one message after its
//! checksum. If the next bit is set too, that message is inside a compressed one.
#![no_main]

mod seeds;

use bytes::{BufMut, BytesMut};
use libfuzzer_sys::fuzz_target;
use millrace_records::Compression;
use millrace_records::compression::compress;
use millrace_records::legacy::{entries, up_convert};

fn entry(offset: i64, message: &[u8]) -> Vec<u8> {
    let mut entry = Vec::new();
    entry.put_i64(offset);
    entry.put_i32(message.len() as i32 + 4);
    entry.put_u32(crc_fast::crc32_iso_hdlc(message));
    entry.put_slice(message);
    entry
}

/// A message without a key.
fn message(magic: u8, codec: Compression, value: &[u8]) -> Vec<u8> {
    let value = compress(codec, value).expect("in-memory compression succeeds");

    let mut message = vec![magic, codec.id()];
    if magic == 1 {
        message.put_i64(1_750_000_000_000);
    }
    message.put_i32(-1);
    message.put_i32(value.len() as i32);
    message.put_slice(&value);
    message
}

fn seed_corpus() {
    let mut corpus = Vec::new();
    for magic in [0, 1] {
        let plain = message(magic, Compression::None, b"value");
        let inner = [entry(0, &plain), entry(2, &plain)].concat();
        corpus.extend([[&[0][..], &inner].concat(), [&[1][..], &plain].concat(), [&[3][..], &plain].concat()]);

        for codec in [Compression::Gzip(-1), Compression::Snappy, Compression::Lz4(1)] {
            corpus.push([&[1][..], &message(magic, codec, &inner)].concat());
        }
    }
    seeds::write(corpus);
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let [repair, rest @ ..] = input else {
        return;
    };
    let records = match repair & 3 {
        1 => entry(7, rest),
        3 => entry(7, &message(repair >> 2 & 1, Compression::Snappy, &entry(0, rest))),
        _ => rest.to_vec(),
    };

    if let Ok(batches) = up_convert(BytesMut::from(&records[..])) {
        assert_eq!(entries(&batches).map(<[u8]>::len).sum::<usize>(), batches.len());
        assert_eq!(up_convert(batches.clone()), Ok(batches));
    }
});
