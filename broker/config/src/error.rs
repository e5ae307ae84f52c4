//! Configuration errors.

use std::path::PathBuf;

/// Each message is one line with the problem, its location and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("{path}: cannot be read: {why}", path = path.display())]
    File { path: PathBuf, why: String },
    #[error("{path}: {why}", path = path.display())]
    Syntax { path: PathBuf, why: String },
    #[error("unknown setting {key} ({from}){hint}")]
    Unknown { key: String, from: String, hint: String },
    #[error("{key}={value} ({from}): {why}")]
    Value { key: String, value: String, from: String, why: String },
    /// Conflicting settings, or another error without a single source.
    #[error("{0}")]
    Invalid(String),
}
