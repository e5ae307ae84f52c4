//! Shortens and lays out a key, a value or a header. JSON is re-indented as text, so numbers keep every digit.

use std::fmt::Write;

use millrace_formats::{Decoder, Field, Format, hex_dump, is_text, json};
use serde::Serialize;
use serde::de::IgnoredAny;

#[derive(Debug, Serialize)]
pub struct Shown {
    pub text: String,
    /// What applied: `json`, a schema, or the name of a [`Format`].
    pub format: String,
    /// Why the wanted format, or the schema that the bytes name, did not apply.
    pub problem: Option<String>,
    /// Why the decoded text may be wrong.
    pub doubt: Option<String>,
    /// The stored size.
    pub bytes: usize,
    pub truncated: bool,
}

/// Shows up to `limit` bytes. The field's schema must be loaded.
pub fn show(decoder: &Decoder, field: Field<'_>, wanted: Format, limit: usize) -> Shown {
    if limit == 0 || matches!(wanted, Format::Text | Format::Hex) {
        return show_plain(field.bytes, wanted, limit);
    }

    let decoded = match decoder.decode(field, wanted) {
        Ok(decoded) => decoded,
        Err(error) => return Shown { problem: Some(error.0), ..show_plain(field.bytes, Format::Hex, limit) },
    };
    if matches!(decoded.format, Format::Text | Format::Hex) {
        return Shown { problem: decoded.problem, ..show_plain(field.bytes, wanted, limit) };
    }

    let head = escape_in_json(&decoded.text[..decoded.text.floor_char_boundary(limit)]);
    let truncated = decoded.text.len() > limit;
    let has_schema = decoded.format == Format::Schema;
    Shown {
        text: if has_schema && !truncated { json::indent(&head) } else { head },
        format: decoded.label,
        problem: decoded.problem.clone().filter(|_| !has_schema),
        doubt: decoded.problem.filter(|_| has_schema),
        bytes: field.bytes.len(),
        truncated,
    }
}

/// JSON's strings may have DEL and the C1 controls as they are.
pub fn escape_in_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '\u{7f}'..='\u{9f}' => _ = write!(out, "\\u{:04x}", u32::from(character)),
            other => out.push(other),
        }
    }
    out
}

/// Shows the first `limit` bytes as JSON, text or hex.
pub fn show_plain(bytes: &[u8], wanted: Format, limit: usize) -> Shown {
    let head = &bytes[..bytes.len().min(limit)];
    let truncated = bytes.len() > limit;
    let utf8 = match std::str::from_utf8(head) {
        // The limit split a character.
        Err(error) if truncated && error.error_len().is_none() => {
            std::str::from_utf8(&head[..error.valid_up_to()]).ok()
        }
        result => result.ok(),
    };

    let is_json = |text: &str| !truncated && serde_json::from_str::<IgnoredAny>(text).is_ok();
    let (format, text) = match (wanted, utf8.filter(|text| is_text(text))) {
        (Format::Text, Some(text)) => ("text", printable(text)),
        (Format::Text, None) => ("text", printable(&String::from_utf8_lossy(head))),
        (Format::Hex, _) | (_, None) => ("hex", hex_dump(head)),
        (_, Some(text)) if is_json(text) => ("json", json::indent(text)),
        (_, Some(text)) => ("text", printable(text)),
    };
    Shown { text, format: format.to_owned(), problem: None, doubt: None, bytes: bytes.len(), truncated }
}

fn printable(text: &str) -> String {
    let visible = |character: char| match character {
        '\t' | '\n' | '\r' => character,
        '\u{1b}' => '␛',
        _ if character.is_control() => char::REPLACEMENT_CHARACTER,
        _ => character,
    };
    text.chars().map(visible).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: &[u8], format: Format, limit: usize) -> Shown {
        show(&Decoder::new(Err("no registry".to_owned())), Field::value("t", bytes), format, limit)
    }

    #[test]
    fn json_keeps_its_digits_escapes_and_repeated_keys() {
        let shown = shown(br#"{"a":9223372036854775807,"a":[ ],"b":["\",{\\",1.10]}"#, Format::Auto, 100);
        let expected =
            "{\n  \"a\": 9223372036854775807,\n  \"a\": [],\n  \"b\": [\n    \"\\\",{\\\\\",\n    1.10\n  ]\n}";
        assert_eq!((shown.format.as_str(), shown.text.as_str()), ("json", expected));
    }

    #[test]
    fn other_bytes_fall_back_to_text_an_integer_and_hex() {
        let text = |bytes: &[u8], format, limit| shown(bytes, format, limit).text;
        assert_eq!(text("{é€".as_bytes(), Format::Auto, 4), "{é");
        assert_eq!(text(b"\x1b[1mbold", Format::Auto, 9), "␛[1mbold");
        assert_eq!(text(&258_i64.to_be_bytes(), Format::Auto, 9), "258");
        assert_eq!(text(b"\0a\xff", Format::Auto, 9), format!("000000  {:47}  |.a.|", "00 61 ff"));
        assert_eq!(text(b"\0a\xff", Format::Text, 9), "\u{fffd}a\u{fffd}");
        assert!(shown(b"abc", Format::Int32, 9).problem.is_some());
    }
}
