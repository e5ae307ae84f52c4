//! Rewrites JSON text so that its layout and escapes do not affect a search. Accepts fragments and invalid JSON.

/// Whether the bytes begin as a JSON object, array or string.
pub fn looks_like_json(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'))
}

fn is_structural(byte: &u8) -> bool {
    b"{}[]:,".contains(byte)
}

/// Decodes the escapes, and drops the white space around the punctuation between values. `in_string` says whether the
/// text starts inside a string. The result is never longer than the text.
pub fn normalize(text: &[u8], mut in_string: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(&byte) = rest.first() {
        let mut length = 1;
        if byte == b'\\'
            && let Some((character, escape_length)) = unescape(rest)
        {
            out.extend(character.encode_utf8(&mut [0; 4]).bytes());
            length = escape_length;
        } else if byte.is_ascii_whitespace() && !in_string {
            length = rest.len() - rest.trim_ascii_start().len();
            if !out.last().is_some_and(is_structural) && !rest.get(length).is_some_and(is_structural) {
                out.extend(&rest[..length]);
            }
        } else {
            in_string ^= byte == b'"';
            out.push(byte);
        }
        rest = &rest[length..];
    }
    out
}

/// The character of the escape that `text` starts with, and the escape's length.
fn unescape(text: &[u8]) -> Option<(char, usize)> {
    let simple = match *text.get(1)? {
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        own @ (b'"' | b'\\' | b'/') => char::from(own),
        _ => {
            // A surrogate pair is two escapes.
            let units = text.chunks(6).take(2).map_while(code_unit);
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((simple, 2))
}

fn code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u").filter(|digits| digits.len() == 4)?;
    digits.iter().try_fold(0, |unit, digit| Some((unit << 4) | char::from(*digit).to_digit(16)? as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_layout_and_escapes_change() {
        for (text, expected) in [
            (r#"{ "a" : [1, 2], "b": "x, \"y\": z" }"#, r#"{"a":[1,2],"b":"x, "y": z"}"#),
            (r#""Z\u00FCrich \ud83d\ude00 \\u00fc \/""#, r#""Zürich 😀 \u00fc /""#),
            (r"two words \ud83d \u00 \", r"two words \ud83d \u00 \"),
        ] {
            assert_eq!(normalize(text.as_bytes(), false), expected.as_bytes(), "{text}");
        }
    }
}
