//! Why the agent does not start, or stops early.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is unreadable or invalid.
    #[error("{0}")]
    Config(String),
    /// The checkpoint file is locked or cannot be used, a flow failed, or a resource is unavailable.
    #[error("{what}")]
    Failed { what: String, remedy: &'static str },
}

impl Error {
    pub(crate) fn failed(what: impl Into<String>, remedy: &'static str) -> Error {
        Error::Failed { what: what.into(), remedy }
    }
}

impl From<Error> for millrace_admin::error::Error {
    fn from(error: Error) -> Self {
        use millrace_admin::text::visible;
        match error {
            Error::Config(what) => Self::usage(visible(what), ""),
            Error::Failed { what, remedy } => Self::failed(visible(what), remedy),
        }
    }
}
