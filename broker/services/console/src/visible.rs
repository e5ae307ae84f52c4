//! Makes every character of a name visible, in the notation of the `millrace` command.

use std::borrow::Cow;

use millrace_metadata::names::escape_controls;

/// Characters that a browser draws as nothing or as a space, besides those that the command escapes.
fn is_invisible(character: char) -> bool {
    let is_blank = matches!(character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{200b}'..='\u{200d}'
        | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}' | '\u{feff}' | '\u{ffa0}' | '\u{e0000}'..='\u{e007f}');
    is_blank || (character.is_whitespace() && character != ' ')
}

/// Escapes control, bidirectional and invisible characters.
pub fn text(raw: &str) -> Cow<'_, str> {
    let escaped = escape_controls(raw);
    if !escaped.contains(is_invisible) {
        return escaped;
    }
    escaped.chars().map(|one| if is_invisible(one) { one.escape_unicode().to_string() } else { one.into() }).collect()
}

/// As [`text`], and also escapes the spaces that HTML drops: leading, trailing and repeated ones.
pub fn name(raw: &str) -> String {
    let escaped = text(raw);
    let mut out = String::with_capacity(escaped.len());
    for (index, character) in escaped.char_indices() {
        let is_dropped = index == 0 || index + 1 == escaped.len() || out.ends_with(' ');
        if character == ' ' && is_dropped {
            out.extend(character.escape_unicode());
        } else {
            out.push(character);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_look_different() {
        for (raw, shown) in [
            ("Zürich a", "Zürich a"),
            ("a\r", r"a\r"),
            (" a ", r"\u{20}a\u{20}"),
            ("a  b", r"a \u{20}b"),
            ("a\u{202e}\u{200b}\u{a0}", r"a\u{202e}\u{200b}\u{a0}"),
        ] {
            assert_eq!(name(raw), shown);
        }
    }
}
