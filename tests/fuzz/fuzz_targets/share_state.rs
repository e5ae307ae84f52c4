//! Records of `__share_group_state`, framed as in `key_values`: loading them never panics.
#![no_main]

mod key_values;
mod seeds;

use libfuzzer_sys::fuzz_target;

/// A snapshot and an update of one share partition, with one state batch each.
fn seed_corpus() {
    let record = |kind: u8, fields: usize| {
        let key = [&[0, kind, 0, 1, b'g'][..], &[7; 16], &[0; 4]].concat();
        let batch = [&0i64.to_be_bytes()[..], &9i64.to_be_bytes(), &[2, 0, 1, 0]].concat();
        let value = [&vec![0; 2 + fields][..], &[2], &batch, &[0]].concat();
        [&[key.len() as u8, value.len() as u8][..], &key, &value].concat()
    };
    seeds::write([[record(0, 36), record(1, 16)].concat()]);
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| millrace_share::fuzz::load(key_values::split(input)));
