//! Reference tables in CSV and JSON: no panic, and each converted row is one line.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;
use millrace_manager::analytics::reference::json_lines;

const SEEDS: [&str; 3] =
    ["sep=;\na;b\n1.5;\"x\"\"\ny\"\n;true\n", "[{\"a\": [1]},\n{\"b\": null}]", "{\"a\": 1}\n{\"a\": {}}"];

fuzz_target!(init: seeds::write(SEEDS.map(Vec::from)), |text: &str| {
    for row in json_lines(text).unwrap_or_default().lines() {
        assert!(row.starts_with('{') && row.ends_with('}'), "{row}");
    }
});
