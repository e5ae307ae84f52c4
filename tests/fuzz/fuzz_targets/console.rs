//! The web console's record formats, search and cursors.
#![no_main]

#[allow(dead_code)]
#[path = "../../../broker/services/console/src/records/cursor.rs"]
mod cursor;
#[path = "../../../broker/services/console/src/records/format.rs"]
mod format;
#[path = "../../../broker/services/console/src/records/json_text.rs"]
mod json_text;
mod seeds;

use cursor::Cursor;
use format::show;
use libfuzzer_sys::fuzz_target;
use millrace_formats::{Decoder, Field, Format, hex, parse_hex};

const SEEDS: [&str; 3] = [r#"{"a": [1, {}, "\"\\"], "b": 1e400}"#, "0.0.5_1.7.9223372036854775807", "00 ff"];

fuzz_target!(init: seeds::write(SEEDS.map(Vec::from)), |bytes: &[u8]| {
    let text = String::from_utf8_lossy(bytes);
    let decoder = Decoder::new(Err(String::new()));
    let show = |format, limit| show(&decoder, Field::value("t", bytes), format, limit);
    let shown = show(Format::Auto, usize::MAX);
    if shown.format == "json" {
        let compact = |json: &str| String::from_iter(json.split_ascii_whitespace());
        assert_eq!(compact(&shown.text), compact(&text));
        let value = |json: &str| serde_json::from_str::<serde_json::Value>(json).ok();
        assert_eq!(value(&shown.text), value(&text));
    }
    drop(show(Format::Text, bytes.len() / 2));
    assert_eq!(parse_hex(&hex(bytes)[2..]).as_deref(), Some(bytes));
    drop(parse_hex(&text));
    assert!(json_text::normalize(bytes, json_text::looks_like_json(bytes)).len() <= bytes.len());
    if let Ok(decoded) = serde_json::from_slice::<String>(bytes) {
        assert_eq!(json_text::normalize(bytes.trim_ascii(), false), format!("\"{decoded}\"").into_bytes());
    }
    if let Some(cursor) = Cursor::parse(&text) {
        assert!(cursor.remaining() >= 0);
        assert_eq!(Cursor::parse(&cursor.to_string()), Some(cursor));
    }
});
