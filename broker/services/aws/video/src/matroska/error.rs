//! Why media is refused, with the ids of PutMedia's acknowledgements.

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ErrorId {
    StreamReadError = 4000,
    MaxFragmentSizeReached = 4001,
    MaxFragmentDurationReached = 4002,
    FragmentTimecodeLesserThanPrevious = 4004,
    MoreThanAllowedTracksFound = 4005,
    InvalidMkvData = 4006,
    InvalidProducerTimestamp = 4007,
    StreamNotActive = 4008,
    FragmentMetadataLimitReached = 4009,
    TrackNumberMismatch = 4010,
    FramesMissingForTrack = 4011,
    KmsKeyAccessDenied = 4500,
    ArchivalError = 5001,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct MediaError {
    pub id: ErrorId,
    pub message: String,
}

impl ErrorId {
    pub fn because(self, message: impl Into<String>) -> MediaError {
        MediaError { id: self, message: message.into() }
    }
}

pub(super) fn invalid(why: impl std::fmt::Display) -> MediaError {
    ErrorId::InvalidMkvData.because(format!("The data is not valid Matroska: {why:.200}."))
}

/// For media that is already stored.
impl From<MediaError> for millrace_aws::Error {
    fn from(error: MediaError) -> Self {
        Self::new("InvalidMediaFrameException", error.message)
    }
}
