//! TLS configuration errors.

use std::fmt;
use std::path::Path;

/// Names the setting, its file or value unless that is secret, and the remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsError {
    setting: &'static str,
    value: Option<String>,
    reason: String,
}

impl TlsError {
    pub(super) fn new(setting: &'static str, reason: impl Into<String>) -> Self {
        Self { setting, value: None, reason: reason.into() }
    }

    /// A certificate cannot be parsed.
    pub(super) fn unreadable(setting: &'static str, error: &rustls::Error) -> Self {
        Self::new(setting, format!("one of its certificates cannot be read: {error}"))
    }

    /// No enabled cipher suite works with an enabled protocol version.
    pub(super) fn incompatible_suites(error: &rustls::Error) -> Self {
        Self::new("ssl.cipher.suites", format!("are incompatible with ssl.enabled.protocols: {error}"))
    }

    pub(super) fn value(setting: &'static str, value: &str, reason: impl Into<String>) -> Self {
        Self { setting, value: Some(value.to_owned()), reason: reason.into() }
    }

    pub(super) fn file(setting: &'static str, path: &Path, reason: impl Into<String>) -> Self {
        Self { setting, value: Some(path.display().to_string()), reason: reason.into() }
    }
}

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{}={value}: {}", self.setting, self.reason),
            None => write!(f, "{}: {}", self.setting, self.reason),
        }
    }
}

impl std::error::Error for TlsError {}
