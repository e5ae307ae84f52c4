//! Why a record or a request could not be processed or delivered.

use std::error::Error;
use std::fmt;

use millrace_aws::cluster::ClusterError;

/// Messages quote what destinations return. They end up in error records, logs and the metadata log.
const MAX_MESSAGE_CHARS: usize = 700;

/// A failure, with the `errorCode` and `errorMessage` of its error record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: String,
    /// One line of at most [`MAX_MESSAGE_CHARS`].
    pub message: String,
    /// False if the same input will always fail.
    pub retriable: bool,
}

impl Failure {
    pub fn new(code: impl Into<String>, message: impl fmt::Display) -> Failure {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let message = message.to_string().chars().take(MAX_MESSAGE_CHARS).map(printable).collect();
        Failure { code: code.into(), message, retriable: true }
    }

    pub fn permanent(code: impl Into<String>, message: impl fmt::Display) -> Failure {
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

/// The innermost cause of an error, such as "Connection refused".
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |&error| error.source()).last().map(ToString::to_string).unwrap_or_default()
}

/// Runs CPU-bound work outside the async workers.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(Failure::internal)
}
