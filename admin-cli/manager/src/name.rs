//! Resource names. A valid name is safe as a file name, in an ARN, as a command argument and in a topic name.

use crate::error::{Error, Result};

pub const MAX_NAME_BYTES: usize = 128;

/// Checks the name of a `kind` of resource, such as `cluster`.
///
/// # Errors
/// [`Error::Invalid`], which states the rule.
pub fn check(kind: &str, name: &str) -> Result<()> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let starts_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if starts_well && name.len() <= MAX_NAME_BYTES && name.bytes().all(allowed) {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME_BYTES).collect();
    Err(Error::Invalid(format!(
        "invalid {kind} name {shown:?}: use 1 to {MAX_NAME_BYTES} ASCII letters, digits, '_', '-' and '.', and do not \
         start with '-' or '.'"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_be_paths_or_options() {
        for name in ["", ".", "..", "../a", "a/b", "/a", "a\\b", "-rf", "a b", "a\0", "a\n", "é", &"a".repeat(129)] {
            assert!(check("cluster", name).is_err(), "{name:?}");
        }
        for name in ["a", "0", "_a", "Orders-2.eu_west", &"a".repeat(128)] {
            assert_eq!(check("cluster", name), Ok(()));
        }
    }
}
