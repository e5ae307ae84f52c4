//! CSV cells (RFC 4180) that a spreadsheet does not evaluate.

use serde::Serialize;

/// Spreadsheets may start a new cell after these, whatever the quotes: many locales separate cells by semicolons.
const SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

fn is_formula(cell: &str) -> bool {
    let cell = cell.trim_start_matches(|one: char| one.is_whitespace() || one == '"');
    let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    cell.starts_with(['=', '@', '＝', '＠', '＋', '－'])
        || cell.strip_prefix(['+', '-']).is_some_and(|it| !is_number(it))
}

/// Whether [`text`] keeps it as it is.
pub fn is_inert(text: &str) -> bool {
    !text.split_inclusive(SEPARATORS).any(is_formula)
}

/// Quotes the text, and puts an apostrophe before anything that could be a formula.
pub fn text(text: &str) -> String {
    let parts = text.split_inclusive(SEPARATORS).flat_map(|part| [if is_formula(part) { "'" } else { "" }, part]);
    format!("\"{}\"", parts.collect::<String>().replace('"', "\"\""))
}

/// An array or an object. Only its strings can contain a semicolon, so an escape keeps them exact.
pub fn json(value: &impl Serialize) -> String {
    text(&serde_json::to_string(value).unwrap_or_default().replace(';', "\\u003b"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_become_text() {
        for (raw, cell) in [
            ("a, \"b\"", r#""a, ""b""""#),
            ("-1.5", r#""-1.5""#),
            ("-1+2", r#""'-1+2""#),
            (" =1", r#""' =1""#),
            ("a;@b\n+c", "\"a;'@b\n'+c\""),
        ] {
            assert_eq!(text(raw), cell);
            assert_eq!(is_inert(raw), !cell.contains('\''));
        }
        assert_eq!(json(&["a;=b"]), r#""[""a\u003b=b""]""#);
    }
}
