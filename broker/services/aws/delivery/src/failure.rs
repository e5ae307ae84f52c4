//! Why a record or a request could not be processed or delivered.

use std::fmt;

use millrace_frontend::cluster::ClusterError;
use serde::{Deserialize, Serialize};

/// Messages quote what destinations return. They end up in error records, logs and the metadata log.
const MAX_MESSAGE_CHARS: usize = 700;

/// An `errorCode`. It is stored as its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Code {
    /// The source's records were deleted before their delivery.
    #[serde(rename = "Source.RecordsExpired")]
    RecordsExpired,
    /// An unclean election or a restore removed records that the delivery had read.
    #[serde(rename = "Source.Truncated")]
    Truncated,
    /// A partition of the source has been unreadable for longer than the scanner's grace period.
    #[serde(rename = "Source.Unavailable")]
    SourceUnavailable,
    /// A request was cancelled for its memory. Its records have not failed.
    #[serde(rename = "SlowResponse")]
    Evicted,
    /// A code that is only reported.
    #[serde(untagged)]
    Other(String),
}

impl<T: Into<String>> From<T> for Code {
    fn from(name: T) -> Code {
        Code::Other(name.into())
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A failure, with the `errorCode` and `errorMessage` of its error record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: Code,
    /// One line of at most `MAX_MESSAGE_CHARS`.
    pub message: String,
    /// False if the same input will always fail.
    pub retriable: bool,
}

impl Failure {
    pub fn new(code: impl Into<Code>, message: impl fmt::Display) -> Failure {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let message = message.to_string().chars().take(MAX_MESSAGE_CHARS).map(printable).collect();
        Failure { code: code.into(), message, retriable: true }
    }

    pub fn permanent(code: impl Into<Code>, message: impl fmt::Display) -> Failure {
        Failure { retriable: false, ..Failure::new(code, message) }
    }

    /// A failure of this broker or cluster.
    pub fn internal(message: impl fmt::Display) -> Failure {
        Failure::new("InternalError", message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Failure {
        Failure::internal(error)
    }
}

/// The stored form of a delivery's last failure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    pub code: Code,
    pub message: String,
    /// When the failures began, in ms since 1970.
    pub since: i64,
}

/// Runs CPU-bound work outside the async workers.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(Failure::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_stored_and_shown_by_name() {
        for (code, name) in [(Code::SourceUnavailable, "Source.Unavailable"), (Code::from("400"), "400")] {
            assert_eq!(code.to_string(), name);
            assert_eq!(serde_json::to_value(&code).unwrap(), name);
            assert_eq!(serde_json::from_value::<Code>(name.into()).unwrap(), code);
        }
    }
}
