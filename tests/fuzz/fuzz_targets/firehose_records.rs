//! Glue types, jq queries and JSON records: each record becomes Parquet rows or an error record.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let schema = "struct<a:array<struct<b:decimal(9,2)>>,m:map<int,binary>,t:timestamp,d:date,i:tinyint>";
    let query = r#"{k: (.t / 1000 | strftime("%Y")), j: (.d // "x" | gsub("-"; "/") | .[:4])}"#;
    let records = r#"{"a":[{"b":1.5e1},null],"m":{"1":"AA=="},"t":1518033528123,"d":"2020-01-02","i":"7"}{"a":[]}"#;
    seeds::write([schema, query].map(|first| format!("{first}\n{records}\n{{}}").into_bytes()).to_vec());
}

fuzz_target!(init: seed_corpus(), |text: &str| millrace_firehose::fuzzing::records(text));
