//! Shows an error under the line of SQL that caused it.

use console::measure_text_width;
use millrace_manager::analytics::Failure;

use crate::error::Error;

/// The characters shown on each side of the position.
const CONTEXT_CHARS: usize = 55;

pub fn of_manager(error: millrace_manager::Error) -> Error {
    Error::failed(error.to_string(), "")
}

pub fn in_sql(failure: &Failure, sql: &str) -> Error {
    let message = failure.to_string();
    let mut lines: Vec<String> = message.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect();
    if let Some(line) = failure.line.checked_sub(1).and_then(|index| sql.lines().nth(index)) {
        lines.splice(1.min(lines.len())..1.min(lines.len()), excerpt(line, failure.column));
    }
    Error::failed(lines.join("\n  "), &failure.remedy)
}

/// The line, and a caret under `column`.
fn excerpt(line: &str, column: usize) -> [String; 2] {
    let chars: Vec<char> = line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let mut units = 0;
    let at = chars.iter().position(|c| {
        units += c.len_utf16();
        units >= column
    });
    let (before, after) = chars.split_at(at.unwrap_or(chars.len()));
    let before = String::from_iter(&before[before.len().saturating_sub(CONTEXT_CHARS)..]);
    let after: String = after.iter().take(CONTEXT_CHARS).collect();
    [format!("{before}{after}"), format!("{}^", " ".repeat(measure_text_width(&before)))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caret_is_under_the_position() {
        let failure = Failure { message: "no x\n\nknown: y".into(), remedy: "Use y.".into(), line: 2, column: 8 };
        let shown = in_sql(&failure, "SELECT\r\n\t'😀', x FROM t").to_string();
        assert_eq!(shown, "line 2, column 8: no x\n   '😀', x FROM t\n         ^\n  known: y\n  Use y.");
    }
}
