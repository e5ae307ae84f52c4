//! Shows bytes as JSON, text or hex. JSON is re-indented and never decoded, so numbers keep every digit.

use std::fmt::Write;

use serde::Serialize;
use serde::de::IgnoredAny;

/// Deeper levels get no further indentation, so that the output stays proportional to the input.
const MAX_INDENT_LEVELS: usize = 12;
const HEX_BYTES_PER_LINE: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Falls back to text, and for binary data to hex.
    Json,
    Text,
    Hex,
}

impl Format {
    pub fn named(name: Option<&str>) -> Format {
        match name {
            Some("text") => Format::Text,
            Some("hex") => Format::Hex,
            _ => Format::Json,
        }
    }
}

#[derive(Debug, Serialize)]
pub struct Shown {
    pub text: String,
    /// The format that applied.
    pub format: Format,
    /// The size before truncation.
    pub bytes: usize,
    pub truncated: bool,
}

/// Shows the first `limit` bytes.
pub fn show(bytes: &[u8], wanted: Format, limit: usize) -> Shown {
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
    let (format, text) = match (wanted, utf8.filter(|text| !text.contains(is_unprintable))) {
        (Format::Json, Some(text)) if is_json(text) => (Format::Json, indent(text)),
        (Format::Json | Format::Text, Some(text)) => (Format::Text, text.to_owned()),
        (Format::Text, None) => (Format::Text, String::from_utf8_lossy(head).replace(is_unprintable, "\u{fffd}")),
        (Format::Json | Format::Hex, _) => (Format::Hex, hex(head)),
    };
    Shown { text, format, bytes: bytes.len(), truncated }
}

fn is_unprintable(character: char) -> bool {
    character.is_control() && !matches!(character, '\t' | '\n' | '\r')
}

fn hex(bytes: &[u8]) -> String {
    let mut out = String::new();
    for (index, byte) in bytes.iter().enumerate() {
        let separator = if index % HEX_BYTES_PER_LINE == 0 { "\n" } else { " " };
        let _ = write!(out, "{}{byte:02x}", if index == 0 { "" } else { separator });
    }
    out
}

/// Parses pairs of hex digits, and ignores white space.
pub fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|one| !one.is_whitespace()).map(|one| one.to_digit(16).map(|digit| digit as u8));
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    digits.chunks(2).map(|pair| Some((pair[0] << 4) | pair.get(1)?)).collect()
}

/// `json` must be valid.
fn indent(json: &str) -> String {
    let mut out = String::new();
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut is_escaped = false;
    let mut just_opened = false;
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth.min(MAX_INDENT_LEVELS)));
    };

    for character in json.chars() {
        if in_string {
            in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
            out.push(character);
            continue;
        }

        if character.is_ascii_whitespace() {
            continue;
        }

        let closes = matches!(character, '}' | ']');
        depth = depth.saturating_sub(closes.into());
        if closes != just_opened {
            new_line(&mut out, depth);
        }
        out.push(character);
        just_opened = matches!(character, '{' | '[');
        depth += usize::from(just_opened);
        match character {
            ',' => new_line(&mut out, depth),
            ':' => out.push(' '),
            _ => in_string = character == '"',
        }
    }

    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_digits_escapes_and_repeated_keys() {
        let shown = show(br#"{"a":9223372036854775807,"a":[ ],"b":["\",{\\",1.10]}"#, Format::Json, 100);
        let expected =
            "{\n  \"a\": 9223372036854775807,\n  \"a\": [],\n  \"b\": [\n    \"\\\",{\\\\\",\n    1.10\n  ]\n}";
        assert_eq!((shown.format, shown.text.as_str()), (Format::Json, expected));
    }

    #[test]
    fn other_bytes_fall_back_to_text_and_then_to_hex() {
        let shown = |bytes: &[u8], format, limit| show(bytes, format, limit).text;
        assert_eq!(shown("{é€".as_bytes(), Format::Json, 4), "{é");
        assert_eq!(shown(b"\0a\xff", Format::Json, 9), "00 61 ff");
        assert_eq!(shown(b"\0a\xff", Format::Text, 9), "\u{fffd}a\u{fffd}");
        assert_eq!(parse_hex("00 61\nFF"), Some(b"\0a\xff".to_vec()));
        assert_eq!((parse_hex("0"), parse_hex("+1")), (None, None));
    }
}
