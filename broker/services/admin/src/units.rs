//! Units in setting values, such as `retention.ms=7d` and `producer_byte_rate=10MB`.

/// Milliseconds per unit.
const DURATIONS: [(&str, i64); 6] =
    [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];
/// Bytes per unit.
const SIZES: [(&str, i64); 9] = [
    ("B", 1),
    ("KB", 1000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// Parses an integer with a unit of time into milliseconds.
pub fn duration_ms(text: &str) -> Option<i64> {
    scaled(text, &DURATIONS, str::eq)
}

/// Converts a value with a unit to the plain number that brokers expect. The key decides which units apply. Other
/// values are unchanged.
///
/// # Errors
/// If the unit is unknown, or the result overflows.
pub fn plain_value(key: &str, value: &str) -> Result<String, String> {
    let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| key.ends_with(suffix));
    let (number, units) = if !value.starts_with(|c: char| c.is_ascii_digit()) || value.trim().parse::<f64>().is_ok() {
        return Ok(value.to_owned());
    } else if ends_with(&[".ms"]) {
        (duration_ms(value), &DURATIONS[..])
    } else if ends_with(&[".bytes", "_byte_rate", ".throttled.rate", ".buffer.size", "memory.limit"]) {
        (scaled(value, &SIZES, str::eq_ignore_ascii_case), &SIZES[..])
    } else {
        return Ok(value.to_owned());
    };

    let units = units.iter().map(|(unit, _)| *unit).collect::<Vec<_>>().join(", ");
    let expected = || format!("{key} takes a 64-bit integer, alone or with one of the units {units}");
    number.map(|number| number.to_string()).ok_or_else(expected)
}

fn scaled(text: &str, units: &[(&str, i64)], matches: fn(&str, &str) -> bool) -> Option<i64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, factor) = units.iter().find(|(name, _)| matches(name, unit.trim()))?;
    number.parse::<i64>().ok()?.checked_mul(*factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_decides_the_units() {
        for (key, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "250ms", "250"),
            ("retention.ms", "-1", "-1"),
            ("retention.bytes", "1GiB", "1073741824"),
            ("producer_byte_rate", "10mb", "10000000"),
            ("producer_byte_rate", "1.5e6", "1.5e6"),
            ("ssl.keystore.password", "7d", "7d"),
        ] {
            assert_eq!(plain_value(key, value).as_deref(), Ok(expected));
        }
        // `1M` could be a month, and `1G` has two common meanings.
        for (key, value) in [("a.ms", "1M"), ("a.ms", "1MB"), ("a.bytes", "1G"), ("a.ms", "99999999999999999d")] {
            assert!(plain_value(key, value).is_err(), "{key}={value}");
        }
    }
}
