//! RFC 3339 timestamps of the years 0 to 9999.
//!
//! `jiff::Timestamp` does not fit: it ends before 9999-12-31, and it parses a different grammar.

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time, datetime, time};

/// The Unix epoch in UTC.
pub const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

const DATE_TIME_SHAPE: &str = "####-##-##?##:##:##";
const OFFSET_SHAPE: &str = "?##:##";

/// Formats epoch milliseconds in UTC, without trailing zeros in the fraction. `None` if the year is out of range.
pub fn format_ms(ms: i64) -> Option<String> {
    let utc = EPOCH.checked_add(SignedDuration::from_millis(ms)).ok()?;
    (utc.year() >= 0).then(|| format!("{utc}Z"))
}

/// Returns epoch nanoseconds, and ignores further digits. Any ASCII character may separate the date from the time. A
/// leap second must end a month in UTC, and counts as the nanosecond before it.
pub fn parse_nanos(text: &str) -> Option<i128> {
    let (text, offset) = split_offset(text)?;
    let (whole, fraction) = text.split_at_checked(DATE_TIME_SHAPE.len())?;
    let digits = if fraction.is_empty() { "0" } else { fraction.strip_prefix('.')? };
    if !has_shape(whole, DATE_TIME_SHAPE) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let mut local: DateTime = format!("{}T{}.{digits:.9}", &whole[..10], &whole[11..]).parse().ok()?;
    if whole.ends_with(":60") {
        local = local.date().to_datetime(time(local.hour(), local.minute(), 59, 999_999_999));
        let utc = local.checked_sub(offset).ok()?;
        if utc != utc.date().last_of_month().to_datetime(Time::MAX) {
            return None;
        }
    }

    Some((local.duration_since(EPOCH) - offset).as_nanos())
}

fn split_offset(text: &str) -> Option<(&str, SignedDuration)> {
    if let Some(local) = text.strip_suffix(['Z', 'z']) {
        return Some((local, SignedDuration::ZERO));
    }

    let (local, offset) = text.split_at_checked(text.len().checked_sub(OFFSET_SHAPE.len())?)?;
    let magnitude: Time = offset.strip_prefix(['+', '-'])?.parse().ok()?;
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    has_shape(offset, OFFSET_SHAPE).then(|| (local, magnitude.duration_since(Time::MIN) * sign))
}

/// Compares texts of equal length. In `shape`, `#` stands for a digit and `?` for any byte.
fn has_shape(text: &str, shape: &str) -> bool {
    text.bytes().zip(shape.bytes()).all(|(byte, expected)| match expected {
        b'#' => byte.is_ascii_digit(),
        b'?' => true,
        _ => byte == expected,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_the_years_0_to_9999() {
        for (ms, text) in [
            (500, Some("1970-01-01T00:00:00.5Z")),
            (-62_167_219_200_000, Some("0000-01-01T00:00:00Z")),
            (-62_167_219_200_001, None),
            (253_402_300_799_999, Some("9999-12-31T23:59:59.999Z")),
            (253_402_300_800_000, None),
            (i64::MIN, None),
        ] {
            assert_eq!(format_ms(ms).as_deref(), text, "{ms}");
        }
    }

    #[test]
    fn parses_only_rfc_3339() {
        for (text, nanos) in [
            ("1970-01-01_00:00:00z", Some(0)),
            ("1970-01-01 01:30:00.1234567899+01:30", Some(123_456_789)),
            ("9999-12-31T23:00:00-01:00", Some(253_402_300_800_000_000_000)),
            ("1970-01-01T00:59:60.5+01:00", Some(-1)),
            ("1970-01-01T23:59:60Z", None),
            ("1970-01-01T00:00:00", None),
            ("1970-01-01T00:00Z", None),
            ("1970-01-01T00:00:00.Z", None),
            ("1970-01-01T00:00:00,5Z", None),
            ("1970-01-01T00:00:00+0100", None),
            ("1970-01-01T00:00:00+24:00", None),
            ("1970-01-01T00:00:00Z[UTC]", None),
            ("1970-01-01é0:00:00Z", None),
            ("-000001-01-01T00:00:00Z", None),
        ] {
            assert_eq!(parse_nanos(text), nanos, "{text}");
        }
    }
}
