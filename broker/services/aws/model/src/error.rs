//! Why an input is refused. No message repeats a value, which may be a secret.

use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// The body is not JSON or CBOR.
    #[error("{0}")]
    Malformed(String),
    #[error(transparent)]
    Violation(#[from] Violation),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} {problem}", if path.is_empty() { "the body" } else { path })]
pub struct Violation {
    /// Such as `Records[2].PartitionKey`.
    pub path: String,
    pub problem: Problem,
}

/// For a member that other members make required, which a service model cannot express.
pub fn required<T>(path: &str, value: Option<T>) -> Result<T, Violation> {
    value.ok_or_else(|| Violation { path: path.to_owned(), problem: Problem::Missing })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    Missing,
    /// A member that a strict structure does not have.
    Unknown,
    /// A member of AWS's model that Millrace refuses, with the remedy.
    Unsupported(&'static str),
    /// The expected type.
    Type(&'static str),
    Number {
        min: i64,
        max: i64,
        is_below: bool,
    },
    Length {
        min: i64,
        max: i64,
        is_below: bool,
    },
    Pattern(&'static str),
    Enum(&'static [&'static str]),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Problem::Missing => f.write_str("is required"),
            Problem::Unknown => f.write_str("is an unknown field"),
            Problem::Unsupported(remedy) => write!(f, "is not supported: {remedy}"),
            Problem::Type(expected) => write!(f, "must be {expected}"),
            Problem::Number { min, max, .. } => write!(f, "must be an integer {}", range(min, max)),
            Problem::Length { min, max, .. } => write!(f, "must have a length {}", range(min, max)),
            Problem::Pattern(pattern) => write!(f, "must match {pattern}"),
            Problem::Enum(names) => write!(f, "must be one of {}", names.join(", ")),
        }
    }
}

fn range(min: i64, max: i64) -> String {
    match (min, max) {
        (_, i64::MAX) => format!("of at least {min}"),
        (i64::MIN, _) => format!("of at most {max}"),
        _ => format!("from {min} to {max}"),
    }
}
