//! The bounds of the service models, with AWS's wording.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::error::Error;

fn violated(field: &str, constraint: impl Display) -> Error {
    Error::validation(format!(
        "1 validation error detected: Value at '{field}' failed to satisfy constraint: Member must {constraint}"
    ))
}

pub fn required<T>(field: &str, value: Option<T>) -> Result<T, Error> {
    value.ok_or_else(|| violated(field, "not be null"))
}

/// Checks the length of a string, a blob or a list.
pub fn length(field: &str, length: usize, range: RangeInclusive<usize>) -> Result<(), Error> {
    within(field, "length", length, range).map(drop)
}

pub fn number<T: PartialOrd + Display>(field: &str, value: T, range: RangeInclusive<T>) -> Result<T, Error> {
    within(field, "value", value, range)
}

fn within<T: PartialOrd + Display>(field: &str, what: &str, value: T, range: RangeInclusive<T>) -> Result<T, Error> {
    match value {
        value if value < *range.start() => {
            Err(violated(field, format!("have {what} greater than or equal to {}", range.start())))
        }
        value if value > *range.end() => {
            Err(violated(field, format!("have {what} less than or equal to {}", range.end())))
        }
        value => Ok(value),
    }
}

/// Checks a name of letters, digits, `_`, `.` and `-`.
pub fn name(field: &str, name: &str, max_length: usize) -> Result<(), Error> {
    length(field, name.len(), 1..=max_length)?;
    pattern(field, name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)), "[a-zA-Z0-9_.-]+")
}

pub fn pattern(field: &str, matches: bool, pattern: &str) -> Result<(), Error> {
    if matches { Ok(()) } else { Err(violated(field, format!("satisfy regular expression pattern: {pattern}"))) }
}
