//! Why a link cannot do something.

use millrace_metadata::{ApiError, ErrorCode};

#[derive(Debug, Clone, thiserror::Error)]
pub enum LinkError {
    /// A setting is invalid, or the stored credentials cannot be read.
    #[error("{0}")]
    Settings(String),
    #[error("the source: {0}")]
    Source(#[from] millrace_client::Error),
    /// The source responds, but cannot be copied.
    #[error("{0}")]
    Unsuitable(String),
    /// A broker of this cluster did not respond. A write may have happened.
    #[error("{0}")]
    Local(String),
    /// The request was refused, or the controller did not respond.
    #[error("{}", .0.message)]
    Refused(ApiError),
}

impl From<ApiError> for LinkError {
    fn from(error: ApiError) -> LinkError {
        LinkError::Refused(error)
    }
}

impl From<LinkError> for ApiError {
    fn from(error: LinkError) -> ApiError {
        let code = match error {
            LinkError::Refused(error) => return error,
            LinkError::Settings(_) => ErrorCode::InvalidConfig,
            LinkError::Unsuitable(_) => ErrorCode::InvalidRequest,
            LinkError::Source(_) | LinkError::Local(_) => ErrorCode::BrokerNotAvailable,
        };
        ApiError::new(code, error.to_string())
    }
}

pub(crate) fn code_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}
