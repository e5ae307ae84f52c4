//! Names and lists as they appear in messages and tables.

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

/// Such as `25 minutes`. Each unit starts at one and a half: `2 minutes` follows `89 seconds`.
pub fn duration(ms: i64) -> String {
    const DAY_MS: u64 = 86_400_000;
    const UNITS: [(&str, u64); 5] =
        [("minute", 60_000), ("hour", 3_600_000), ("day", DAY_MS), ("week", 7 * DAY_MS), ("year", 365 * DAY_MS)];

    let ms = u64::try_from(ms).unwrap_or(0);
    let mut unit = "second";
    let mut unit_ms = 1000;
    let mut count = (ms + unit_ms / 2) / unit_ms;
    for (larger, larger_ms) in UNITS {
        if ms + unit_ms / 2 >= larger_ms * 3 / 2 {
            unit = larger;
            unit_ms = larger_ms;
            count = ((ms + unit_ms / 2) / unit_ms).max(2);
        }
    }

    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Such as `512 B` or `1.50 MiB`.
pub fn byte_size(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut unit = "B";
    for larger in ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"] {
        if value >= 1024.0 {
            value /= 1024.0;
            unit = larger;
        }
    }

    if bytes < 1024 { format!("{bytes} {unit}") } else { format!("{value:.2} {unit}") }
}

/// Joins items with commas.
pub fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_at_the_boundaries_of_units() {
        assert_eq!([-1, 500, 89_499, 89_500].map(duration), ["0 seconds", "1 second", "89 seconds", "2 minutes"]);
        assert_eq!([1023, 1024, u64::MAX].map(byte_size), ["1023 B", "1.00 KiB", "16.00 EiB"]);
    }
}
