//! Firehose's prefix expressions and date patterns: an accepted prefix gives a valid key below it.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let data = "a/!{partitionKeyFromQuery:k}/!{timestamp:yyyy-MMM-dd'T'HH.SSS X}/!{firehose:random-string}/";
    seeds::write(vec![format!("{data}\ne/!{{firehose:error-output-type}}/\nx/y").into_bytes(), b"plain/".to_vec()]);
}

fuzz_target!(init: seed_corpus(), |text: &str| millrace_firehose::fuzzing::prefix(text));
