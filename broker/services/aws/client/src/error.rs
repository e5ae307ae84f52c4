//! Why a call failed.

use reqwest::StatusCode;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was sent.
    #[error("the URL is not valid")]
    InvalidUrl,
    /// Nothing was sent.
    #[error("the access key, the session token or the region has a control character")]
    InvalidCredentials,
    /// No response began. The request may have taken effect, unless this is a connection error.
    #[error("{}", millrace_http_client::root_cause(.0))]
    NoResponse(reqwest::Error),
    /// The response ended early. The request may have taken effect.
    #[error("{}", millrace_http_client::root_cause(.0))]
    Disconnected(reqwest::Error),
    #[error("the response has over {0} bytes")]
    TooLarge(usize),
    #[error("unexpected response: {0}")]
    Unexpected(serde_json::Error),
    /// An error status without an error in AWS's form, for example from a proxy.
    #[error("the server returned {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Refused(Refusal),
}

/// An error response. Its text comes from the server, and may hold control characters.
#[derive(Debug, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Refusal {
    pub status: StatusCode,
    /// The exception's name in the service model.
    pub code: String,
    pub message: String,
}

impl Error {
    /// Authentication or authorization failed, so a retry cannot succeed.
    pub fn is_denial(&self) -> bool {
        match self {
            Error::Status(status) => *status == StatusCode::FORBIDDEN,
            Error::Refused(refusal) => {
                refusal.status == StatusCode::FORBIDDEN || refusal.code == "AccessDeniedException"
            }
            _ => false,
        }
    }

    pub fn is_in_use(&self) -> bool {
        matches!(self, Error::Refused(refusal) if refusal.code == "ResourceInUseException")
    }
}
