//! Why Java or its jars are not available.

use std::io;
use std::path::Path;

/// A failure and its remedy.
#[derive(Debug, thiserror::Error)]
#[error("{cause}. {remedy}")]
pub struct Error {
    /// One clause without a full stop.
    pub cause: String,
    /// Full sentences.
    pub remedy: String,
}

impl Error {
    pub(super) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error { cause: cause.into(), remedy: remedy.into() }
    }

    /// Maps an I/O error on a path in the cache.
    pub(super) fn in_cache(path: &Path) -> impl Fn(io::Error) -> Error {
        move |error| {
            Error::new(
                format!("{}: {error}", path.display()),
                "Set MILLRACE_CACHE to a writable directory with 500 MB free.",
            )
        }
    }
}
