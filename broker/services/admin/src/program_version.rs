//! The version of the running program. Only its `main` knows the commit, so that a commit recompiles no library.

use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Call it first in `main`. Later calls have no effect.
pub fn set(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The package version and the commit, such as `1.0.0 (commit 1a2b3c4d)`.
pub fn get() -> &'static str {
    VERSION.get().copied().unwrap_or(concat!(env!("CARGO_PKG_VERSION"), " (commit unknown)"))
}
