//! KPL aggregates: the unpacked data is no larger than the aggregate.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    seeds::write(vec![b"\x0a\x01k\x12\x011\x1a\x08\x08\x00\x10\x00\x1a\x02ab\x1a\x04\x08\x00\x1a\x00".to_vec()]);
}

fuzz_target!(init: seed_corpus(), |bytes: &[u8]| millrace_firehose::fuzzing::aggregate(bytes));
