//! Records of `__consumer_offsets`, of every group type, framed as in `key_values`: loading them never panics.
#![no_main]

mod key_values;
mod seeds;

use libfuzzer_sys::fuzz_target;

/// For each record type, a key and values whose fields are all zero, or all empty.
fn seed_corpus() {
    let record = |kind: u8, fill: u8| {
        let key = [&[0, kind, 0, 1, b'g', 0, 1, b'm'][..], &[0; 4]].concat();
        [&[key.len() as u8, 62][..], &key, &[0, 0], &[fill; 60]].concat()
    };
    seeds::write((0..24).flat_map(|kind| [record(kind, 0), record(kind, 1)]));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| millrace_groups::fuzz::load(key_values::split(input)));
