//! Decoding errors.

/// The bytes are corrupt, or come from a newer version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("format version {found} is newer than {known}, the highest that this version reads")]
    Version { found: u8, known: u8 },
    #[error("the value is empty")]
    Empty,
    #[error("malformed: {0}")]
    Malformed(String),
    /// A required field is missing or has an unknown value, probably because a newer version wrote it.
    #[error("{0} is missing, or a newer version wrote it")]
    Unknown(&'static str),
}

impl From<prost::DecodeError> for DecodeError {
    fn from(error: prost::DecodeError) -> Self {
        DecodeError::Malformed(error.to_string())
    }
}
