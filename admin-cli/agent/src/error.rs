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
