//! The metrics that a client pushes: reading them never panics, and keeps to its memory limit.
#![no_main]

// The crate does not export its reader.
#[allow(dead_code)]
#[path = "../../../broker/core/src/metrics/client_telemetry/payload.rs"]
mod payload;
mod seeds;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

const MAX_BYTES: usize = 1_000;

/// A protobuf field of less than 128 bytes.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag << 3 | 2, content.len() as u8], content].concat()
}

fn seed_corpus() {
    let label = [field(1, b"topic"), field(2, &field(1, b"t"))].concat();
    let point = [&[4 << 3 | 1][..], &1f64.to_le_bytes(), &field(7, &label)].concat();
    let metric = [field(1, b"a.b"), field(5, &field(1, &point))].concat();
    seeds::write([field(1, &[field(1, &field(1, &label)), field(2, &field(2, &metric))].concat())]);
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    if let Ok(samples) = payload::read(Bytes::copy_from_slice(input), |_| true, MAX_BYTES) {
        assert!(samples.bytes <= MAX_BYTES);
    }
});
