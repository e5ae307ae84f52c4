//! Every request decoder, in every version: validation and decoding consume the same bytes, and neither panics.
//! The same bytes are decoded as the response.
//!
//! ```text
//! decoder index:u8 │ version:u8 │ body
//! ```
#![no_main]

mod seeds;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use millrace_wire::extensions::*;
use millrace_wire::kp::protocol::{Message, Request};
use millrace_wire::messages::*;
use millrace_wire::{RequestHeader, decode_request, decode_response, sample, validate};

fn decode<R: Request>(version: u8, body: &[u8]) {
    let versions = <R as Message>::VERSIONS;
    let span = i16::from(version) % (versions.max - versions.min + 1);
    let version = versions.min + span;
    let _ = decode_response::<R>(Bytes::copy_from_slice(body), version);

    let Ok(validated) = validate::check(R::KEY, version, body) else {
        return;
    };
    let body = Bytes::copy_from_slice(body);
    let len = body.len();
    // Only the decoder detects invalid UTF-8 and misplaced nulls.
    if let Ok((_, trailing)) = decode_request::<R>(body, version) {
        assert_eq!(len - trailing, validated);
    }
}

/// Seed requests per version.
const SAMPLES: u64 = 4;

fn samples<R: Request>(which: u8) -> Vec<Vec<u8>> {
    let versions = <R as Message>::VERSIONS;
    let one = |(version, seed): (i16, u64)| {
        let body = sample::body(R::KEY, version, seed).expect("a decoder has a schema");
        [&[which, (version - versions.min) as u8][..], &body[..]].concat()
    };
    (versions.min..=versions.max).flat_map(|version| (0..SAMPLES).map(move |seed| (version, seed))).map(one).collect()
}

struct Decoder {
    decode: fn(u8, &[u8]),
    samples: fn(u8) -> Vec<Vec<u8>>,
}

macro_rules! requests {
    ($($request:ident),* $(,)?) => {
        static DECODERS: &[Decoder] = &[$(Decoder { decode: decode::<$request>, samples: samples::<$request> }),*];
    };
}

include!("../../../broker/protocol/wire/src/request_list.in");

fn seed_corpus() {
    seeds::write(DECODERS.iter().enumerate().flat_map(|(which, decoder)| (decoder.samples)(which as u8)));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let _ = RequestHeader::parse(input);
    if let [which, version, body @ ..] = input {
        (DECODERS[usize::from(*which) % DECODERS.len()].decode)(*version, body);
    }
});
