//! Names inside ARNs, tokens and headers, which the service models do not check.

use crate::error::Error;

/// Checks a name of letters, digits, `_`, `.` and `-`.
pub fn check_name(name: &str, max_length: usize) -> Result<&str, Error> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if (1..=max_length).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(name);
    }
    Err(Error::validation(format!("A name must have 1 to {max_length} characters, and match [a-zA-Z0-9_.-]+.")))
}
