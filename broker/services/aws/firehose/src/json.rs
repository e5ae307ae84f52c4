//! Reads the JSON in records. Numbers keep all their digits and objects their order.

use std::borrow::Cow;

use jaq_json::Val;
use serde::de::IgnoredAny;

/// The parser and everything that walks its values recurse.
const MAX_DEPTH: usize = 64;
/// Parsing an integer takes time quadratic in its length.
const MAX_DIGITS: usize = 400;
/// What one document may take when it is parsed, by the estimates below.
const MAX_PARSED_BYTES: usize = 48 << 20;
const CONTAINER_BYTES: usize = 128;
const VALUE_BYTES: usize = 64;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
const REPLACEMENT_ESCAPE: &[u8] = br"\ufffd";
const ESCAPE_BYTES: usize = REPLACEMENT_ESCAPE.len();

/// Splits consecutive JSON documents, which whitespace may separate.
pub fn documents(data: &[u8]) -> impl Iterator<Item = Result<&[u8], String>> {
    let data = data.strip_prefix(BYTE_ORDER_MARK).unwrap_or(data);
    let mut stream = serde_json::Deserializer::from_slice(data).into_iter::<IgnoredAny>();
    std::iter::from_fn(move || {
        let start = stream.byte_offset();
        let next = stream.next()?.map_err(|error| format!("the record is not valid JSON: {error}"));
        Some(next.map(|_| data[start..stream.byte_offset()].trim_ascii()))
    })
}

/// Parses a record that consists of JSON objects.
pub fn objects(data: &[u8]) -> impl Iterator<Item = Result<Val, String>> {
    documents(data).map(|document| {
        let document = document?;
        if !document.starts_with(b"{") {
            return Err("the record is not a JSON object".to_owned());
        }
        value(document)
    })
}

/// Parses one result of [`documents`].
pub fn value(document: &[u8]) -> Result<Val, String> {
    str::from_utf8(document).map_err(|error| format!("the record is not valid UTF-8: {error}"))?;
    check_limits(document)?;
    let document = without_lone_surrogates(document);
    jaq_json::read::parse_single(&document).map_err(|error| format!("the record is not valid JSON: {error}"))
}

/// Replaces each escape for half of a surrogate pair by one for U+FFFD. JSON allows them, and JavaScript and Python
/// write them for a string that was cut within a character, but UTF-8 cannot hold them.
pub fn without_lone_surrogates(text: &[u8]) -> Cow<'_, [u8]> {
    let mut repaired = Cow::Borrowed(text);
    let mut next_escape = 0;
    for at in memchr::memchr_iter(b'\\', text) {
        if at < next_escape {
            continue;
        }

        next_escape = at + 2;
        match (code_unit(text, at), code_unit(text, at + ESCAPE_BYTES)) {
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => next_escape = at + 2 * ESCAPE_BYTES,
            (Some(0xD800..=0xDFFF), _) => repaired.to_mut()[at..at + ESCAPE_BYTES].copy_from_slice(REPLACEMENT_ESCAPE),
            _ => {}
        }
    }
    repaired
}

/// Whether [`value`] replaces anything in `text`.
pub fn has_lone_surrogates(text: &[u8]) -> bool {
    matches!(without_lone_surrogates(text), Cow::Owned(_))
}

/// The value of the `\uXXXX` escape that starts at `at`.
fn code_unit(text: &[u8], at: usize) -> Option<u16> {
    let digits = text.get(at..at + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// A string's content, or the JSON text of any other value.
pub fn text(value: &Val) -> String {
    match value {
        Val::TStr(bytes) | Val::BStr(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => other.to_string(),
    }
}

fn check_limits(document: &[u8]) -> Result<(), String> {
    let mut depth = 0usize;
    let mut digits = 0;
    let mut in_string = false;
    let mut escaped = false;
    let mut parsed_bytes = 0;

    for &byte in document {
        digits = if !in_string && byte.is_ascii_digit() { digits + 1 } else { 0 };
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => {
                depth += 1;
                parsed_bytes += CONTAINER_BYTES;
            }
            b',' | b':' if !in_string => parsed_bytes += VALUE_BYTES,
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }

        if depth > MAX_DEPTH {
            return Err(format!("the record is nested more than {MAX_DEPTH} levels deep"));
        }

        if parsed_bytes > MAX_PARSED_BYTES {
            return Err(format!(
                "the record's values need more than {} MiB of memory; send smaller records",
                MAX_PARSED_BYTES >> 20
            ));
        }

        if digits > MAX_DIGITS {
            return Err(format!("the record has a number with more than {MAX_DIGITS} digits"));
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_may_follow_each_other_with_or_without_whitespace() {
        let found: Result<Vec<_>, _> = documents(b"\xEF\xBB\xBF{\"a\":\"}\"}{\"b\":2}\r\n [3]\n").collect();
        assert_eq!(found.unwrap(), [&b"{\"a\":\"}\"}"[..], b"{\"b\":2}", b"[3]"]);
    }

    #[test]
    fn half_of_a_surrogate_pair_becomes_the_replacement_character() {
        for (escaped, expected) in [
            (r"cut \ud83d", "cut \u{fffd}"),
            (r"\uDE00\ud83d\n", "\u{fffd}\u{fffd}\n"),
            (r"\ud83d\ud83d\ude00", "\u{fffd}\u{1f600}"),
            (r"\\ud83d\\\ude00", "\\ud83d\\\u{fffd}"),
        ] {
            let record = format!("\"{escaped}\"");
            let document = documents(record.as_bytes()).next().unwrap().unwrap();
            assert_eq!(text(&value(document).unwrap()), expected, "{escaped}");
        }
    }

    #[test]
    fn input_past_a_limit_is_refused() {
        let error = |text: String| objects(text.as_bytes()).next().unwrap().unwrap_err();
        assert!(error(format!("{{\"a\":{}{}}}", "[".repeat(200_000), "]".repeat(200_000))).contains("nested"));
        assert!(error(format!("{{\"a\":{}}}", "9".repeat(500_000))).contains("digits"));
        let quoted = format!("{{\"a\":\"\\\"{}\"}}", "[9".repeat(1000));
        assert!(objects(quoted.as_bytes()).next().unwrap().is_ok());
    }
}
