//! Records of `__consumer_offsets`, of every group type: loading them never panics.
//!
//! ```text
//! (key length:u8 │ value length:u8, 0 for a tombstone │ key │ value)*
//! ```
#![no_main]

mod seeds;

use bytes::{Buf, Bytes};
use libfuzzer_sys::fuzz_target;

/// For each record type, a key and values whose fields are all zero, or all empty.
fn seed_corpus() {
    let record = |kind: u8, fill: u8| {
        let key = [&[0, kind, 0, 1, b'g', 0, 1, b'm'][..], &[0; 4]].concat();
        [&[key.len() as u8, 62][..], &key, &[0, 0], &[fill; 60]].concat()
    };
    seeds::write((0..24).flat_map(|kind| [record(kind, 0), record(kind, 1)]));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let mut input = Bytes::copy_from_slice(input);
    millrace_groups::fuzz::load(std::iter::from_fn(|| {
        let lengths = [input.try_get_u8().ok()?, input.try_get_u8().ok()?];
        let [key, value] = lengths.map(|len| input.split_to(input.len().min(len.into())));
        Some((key, Some(value).filter(|value| !value.is_empty())))
    }));
});
