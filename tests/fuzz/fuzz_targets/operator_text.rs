//! Offset files, timestamps, values with units and `KAFKA_CREATE_TOPICS`: accepted input yields values that are in range.
#![no_main]

#[path = "../../../broker/config/src/initial_topics.rs"]
mod initial_topics;
#[path = "../../../admin-cli/src/group/offsets_file.rs"]
mod offsets_file;
mod seeds;
#[path = "../../../broker/services/admin/src/units.rs"]
mod units;

use libfuzzer_sys::fuzz_target;
use millrace_metadata::rfc3339;
use millrace_metadata::text::decode;

fn seed_corpus() {
    let texts = [
        "topic,partition,offset\r\n\"t\";0;7\nt\t1\t9\n",
        "7d",
        "2026-12-31T23:59:60.5+00:00",
        "10 MiB",
        "a:1:1,b:3:2:compact",
    ];
    seeds::write(texts.map(|text| text.as_bytes().to_vec()).to_vec());
}

fuzz_target!(init: seed_corpus(), |bytes: &[u8]| {
    let text = decode(bytes);
    if let Ok(offsets) = offsets_file::parse(&text) {
        assert!(!offsets.is_empty() && offsets.iter().all(|((_, partition), offset)| *partition >= 0 && *offset >= 0));
    }
    if let Some(ms) = rfc3339::parse_nanos(&text).map(|nanos| (nanos / 1_000_000) as i64) && let Some(shown) = rfc3339::format_ms(ms) {
assert_eq!(rfc3339::parse_nanos(&shown), Some(i128::from(ms) * 1_000_000));
}
for key in ["retention.ms", "retention.bytes"] {
        if let Ok(value) = units::plain_value(key, &text) {
            assert!(value == text || value.parse::<i64>().is_ok_and(|number| number >= 0));
        }
    }
    for topic in initial_topics::parse(&text, None).unwrap_or_default() {
        assert!(topic.partitions > 0 && topic.replication_factor > 0);
    }
});
