//! The manager's errors. Each AWS service maps the cases to its own error codes.

use std::fmt::Display;
use std::path::Path;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request or a reconciliation step failed. The message is shown to the user and never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid, and nothing changed.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    /// The caller lacks a right that the request needs besides its own operation.
    #[error("{0}")]
    Denied(String),
    /// The name is taken, or the resource's state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// A file, a process or a peer failed.
    #[error("{0}")]
    Failed(String),
}

/// Returns [`Error::Invalid`] with a formatted message unless a condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err($crate::error::Error::Invalid(format!($($message)+)));
        }
    };
}

pub(crate) use ensure;

/// Converts other errors into [`Error::Failed`].
pub trait Context<T> {
    /// Prefixes the message with what failed.
    fn context(self, what: impl Display) -> Result<T>;

    /// Prefixes the message with a file's path.
    fn at(self, path: &Path) -> Result<T>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, what: impl Display) -> Result<T> {
        self.map_err(|error| Error::Failed(format!("{what}: {error}")))
    }

    fn at(self, path: &Path) -> Result<T> {
        self.context(path.display())
    }
}

impl From<Error> for millrace_admin::error::Error {
    fn from(error: Error) -> Self {
        Self::failed(error.to_string(), "")
    }
}
