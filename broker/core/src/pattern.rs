//! Regular expressions from clients. Kafka specifies RE2 syntax, and these also match in linear time.

use millrace_metadata::{ApiError, ErrorCode};
use regex::{Regex, RegexBuilder};

/// Parsing takes memory before the next limit applies.
const MAX_PATTERN_BYTES: usize = i16::MAX as usize;
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// Compiles a pattern that must match a whole name.
///
/// # Errors
/// `INVALID_REGULAR_EXPRESSION`
pub fn whole(pattern: &str) -> Result<Regex, ApiError> {
    if pattern.len() > MAX_PATTERN_BYTES {
        let why = format!("The regular expression exceeds {MAX_PATTERN_BYTES} bytes; shorten it.");
        return Err(ApiError::new(ErrorCode::InvalidRegularExpression, why));
    }

    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).build();
    // The first build rejects a pattern that would close the group.
    let built = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    built.map_err(|error| {
        let cause = error.to_string();
        let why = format!("The regular expression is not valid: {}", cause.lines().last().unwrap_or_default());
        ApiError::new(ErrorCode::InvalidRegularExpression, why)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_are_bounded() {
        assert_eq!(["a", "ab", "b"].map(|name| whole("a|b").unwrap().is_match(name)), [true, false, true]);
        assert!(whole("a)|(b").is_err() && whole(&"(?:)".repeat(MAX_PATTERN_BYTES)).is_err());
    }
}
