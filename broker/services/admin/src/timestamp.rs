//! Parses and formats timestamps.

use std::time::{SystemTime, UNIX_EPOCH};

use millrace_metadata::rfc3339;

use crate::units::duration_ms;

/// Milliseconds since 1970.
pub fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// Parses `2026-01-31T12:00:00Z`, a date (midnight UTC), `@` with epoch milliseconds, or an age such as `2h`. Returns
/// epoch milliseconds.
pub fn moment(text: &str) -> Result<i64, String> {
    read(text, now_ms())
}

/// Formats epoch milliseconds.
pub fn time(ms: i64) -> String {
    rfc3339::format_ms(ms).unwrap_or_else(|| ms.to_string())
}

/// Formats epoch milliseconds to the second.
pub fn second(ms: i64) -> String {
    time(ms - ms.rem_euclid(1000))
}

fn read(text: &str, now: i64) -> Result<i64, String> {
    if let Some(ms) = text.strip_prefix('@').and_then(|ms| ms.parse().ok()) {
        return Ok(ms);
    }
    if let Some(age) = duration_ms(text) {
        return Ok(now.saturating_sub(age).max(0));
    }
    let text = if text.len() == "2026-01-31".len() { format!("{text}T00:00:00Z") } else { text.to_owned() };
    let nanos = rfc3339::parse_nanos(&text).ok_or_else(|| {
        "expected a time such as 2026-01-31, 2026-01-31T12:00:00Z or @1769860800000, or an age such as 30m, 2h or 7d".to_owned()
    })?;
    i64::try_from(nanos / 1_000_000).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_time_format() {
        assert_eq!(read("1970-01-02T00:00:00.5Z", 0), Ok(86_400_500));
        assert_eq!(read("1970-01-02T01:00:00+01:00", 0), Ok(86_400_000));
        assert_eq!(read("1970-01-02", 0), Ok(86_400_000));
        assert_eq!(read("@1234567890123", 0), Ok(1_234_567_890_123));
        assert_eq!(read("2h", 10_000_000), Ok(2_800_000));
        assert_eq!(read("7d", 10_000_000), Ok(0));
        for wrong in ["", "yesterday", "5", "h", "1.5h", "2026-02-31", "@x"] {
            assert!(read(wrong, 0).is_err(), "{wrong}");
        }
    }
}
