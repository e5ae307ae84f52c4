//! The outcomes of a failed request, for callers that retry or map it.

use millrace_metadata::ErrorCode;

use crate::error::Error;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Nothing was done, and a later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// Nothing was done. A setting, a credential or an ACL is wrong, or else the peer stopped during the handshake.
    #[error("{0}")]
    Denied(String),
    /// The request may have been executed.
    #[error("{0}")]
    Indeterminate(String),
}

impl CallError {
    /// Classifies the failure to open a connection.
    pub fn of_connect(error: Error) -> CallError {
        match CallError::of_request(error) {
            CallError::Indeterminate(why) => CallError::Unavailable(why),
            error => error,
        }
    }

    /// Classifies the failure of a request. Most error codes do not promise that nothing was done.
    pub fn of_request(error: Error) -> CallError {
        const DENIALS: [ErrorCode; 4] = [
            ErrorCode::ClusterAuthorizationFailed,
            ErrorCode::GroupAuthorizationFailed,
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::TransactionalIdAuthorizationFailed,
        ];

        let why = error.to_string();
        match error {
            Error::Unreachable { .. } => CallError::Unavailable(why),
            Error::Handshake { .. } => CallError::Denied(why),
            Error::Api { code, .. } if DENIALS.contains(&code) => CallError::Denied(why),
            _ => CallError::Indeterminate(why),
        }
    }
}
