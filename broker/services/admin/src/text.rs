//! Names and lists as they appear in messages and tables.

use std::time::Duration;

use indicatif::HumanDuration;
use millrace_metadata::names::escape_controls;

/// Escapes control characters. Clients choose their own client and group IDs, which must not control an operator's
/// terminal or add lines to the output.
pub fn visible(text: String) -> String {
    escape_controls(&text).into_owned()
}

/// Like [`visible`], but keeps the line breaks that `listed` makes.
pub fn visible_lines(text: &str) -> String {
    text.split("\n  ").map(escape_controls).collect::<Vec<_>>().join("\n  ")
}

/// Joins the first few names and counts the rest.
pub fn some(names: impl IntoIterator<Item = String>) -> String {
    const SHOWN: usize = 3;
    let names: Vec<String> = names.into_iter().collect();
    let rest = names.len().saturating_sub(SHOWN);
    let shown = names.iter().take(SHOWN).cloned().collect::<Vec<_>>().join(", ");
    if rest > 0 { format!("{shown} and {rest} more") } else { shown }
}

/// Such as `25 minutes`.
pub fn duration(ms: i64) -> String {
    HumanDuration(Duration::from_millis(ms.try_into().unwrap_or(0))).to_string()
}

/// Joins items with commas.
pub fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}
