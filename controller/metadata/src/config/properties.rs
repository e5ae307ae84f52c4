//! The `server.properties` format, as `java.util.Properties.load` reads it.

/// One assignment, with its first and last line number (1-based).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub line: usize,
    pub last_line: usize,
    pub key: String,
    pub value: String,
}

#[doc(hidden)]
pub use crate::compat::in_config_properties::*;

/// Returns all assignments in file order. For a repeated key, the last one wins. Errors include the line number.
pub fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((number, first)) = lines.next() {
        let mut logical = first.trim_start_matches(is_blank).to_owned();
        if logical.is_empty() || logical.starts_with(['#', '!']) {
            continue;
        }

        let mut last = number;
        while ends_with_continuation(&logical) {
            logical.pop();
            let Some((at, next)) = lines.next() else { break };
            logical.push_str(next.trim_start_matches(is_blank));
            last = at;
        }

        let (key, value) = split(&logical);
        let line = number + 1;
        let key = unescape(key).map_err(|why| format!("line {line}: {why}"))?;
        let value = unescape(value).map_err(|why| format!("line {line}: {why}"))?;
        entries.push(Entry { line, last_line: last + 1, key, value });
    }

    Ok(entries)
}

/// Removes the lines that set `key` and preserves all other text. Fails like [`parse`].
pub fn without(text: &str, key: &str) -> Result<String, String> {
    let mut unwanted = parse(text)?;
    unwanted.retain(|entry| entry.key == key);

    let mut kept = String::new();
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        if !unwanted.iter().any(|entry| (entry.line..=entry.last_line).contains(&number)) {
            kept.push_str(line);
        }
    }
    Ok(kept)
}

/// Appends a line that [`parse`] reads back as `value`, except for leading whitespace. `key` must be a setting name.
pub fn append(text: &mut String, key: &str, value: &str) {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    if text.lines().next_back().is_some_and(ends_with_continuation) {
        text.push('\n');
    }
    let value = value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    text.push_str(&format!("{key}={value}\n"));
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\x0c')
}

/// An odd number of trailing backslashes continues the line.
fn ends_with_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

/// The key ends at the first unescaped `=`, `:` or whitespace.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    for (at, c) in line.char_indices() {
        if escaped {
            escaped = false;
        } else if c == '\\' {
            escaped = true;
        } else if is_blank(c) || c == '=' || c == ':' {
            let rest = line[at..].trim_start_matches(is_blank);
            let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
            return (&line[..at], rest.trim_start_matches(is_blank));
        }
    }

    (line, "")
}

fn unescape(text: &str) -> Result<String, String> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }

    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    let mut pair = [0u16; 2];
    while let Some(c) = chars.next() {
        if c != '\\' {
            units.extend_from_slice(c.encode_utf16(&mut pair));
            continue;
        }

        match chars.next() {
            None => {}
            Some('t') => units.push(u16::from(b'\t')),
            Some('n') => units.push(u16::from(b'\n')),
            Some('r') => units.push(u16::from(b'\r')),
            Some('f') => units.push(0x0c),
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4);
                units.push(unit.ok_or_else(|| format!("\\u{digits} is not a character"))?);
            }
            Some(other) => units.extend_from_slice(other.encode_utf16(&mut pair)),
        }
    }

    String::from_utf16(&units).map_err(|_| "a \\u escape is not a valid character".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).unwrap().into_iter().map(|e| (e.key, e.value)).collect()
    }

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn separators_blanks_and_comments() {
        let text = "# comment\n! too\n\na=1\n b : 2\nc 3\nd\ne = x = y \n";
        let expected = [("a", "1"), ("b", "2"), ("c", "3"), ("d", ""), ("e", "x = y ")];
        assert_eq!(pairs(text), expected.map(|(k, v)| pair(k, v)));
    }

    #[test]
    fn continuation_and_escapes() {
        let text = "listeners=PLAINTEXT://:9092,\\\n   CONTROLLER://:9093\npath=c\\:\\\\x\\u00e9\nlast=a\\\\\nnext=1";
        let expected =
            [("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"), ("path", "c:\\xé"), ("last", "a\\"), ("next", "1")];
        assert_eq!(pairs(text), expected.map(|(k, v)| pair(k, v)));
    }

    #[test]
    fn encodings_are_detected() {
        let saved: [&[u8]; 5] =
            [b"a=\xc3\xa9", b"\xef\xbb\xbfa=\xc3\xa9", b"a=\xe9", b"\xff\xfea\0=\0\xe9\0", b"\xfe\xff\0a\0=\0\xe9"];
        assert_eq!(saved.map(decode), ["a=é"; 5]);
    }

    #[test]
    fn removal_covers_continuation_lines() {
        let text = "# a=0\na=1,\\\n  b=2\r\nb=3\na=4";
        assert_eq!(without(text, "a").unwrap(), "# a=0\nb=3\n");
        assert_eq!(without(text, "b").unwrap(), "# a=0\na=1,\\\n  b=2\r\na=4");
    }

    #[test]
    fn appended_values_round_trip() {
        for before in ["a=1", "a=1\n", "a=1\\"] {
            for value in [r"RULE:^CN=(\w+)\.org$/$1/", "two\r\nlines", "end\\", ""] {
                let mut text = before.to_owned();
                append(&mut text, "b", value);
                assert_eq!(pairs(&text), [pair("a", "1"), pair("b", value)], "{text}");
            }
        }
    }

    #[test]
    fn bad_escape_names_the_line() {
        assert!(parse("a=1\nb=\\u12").unwrap_err().starts_with("line 2:"));
    }
}
