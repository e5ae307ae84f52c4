//! The client's errors.

use std::io;
use std::sync::Arc;

use millrace_metadata::ErrorCode;
use millrace_security::sasl::Mechanism;
use millrace_wire::{ClientError, CodecError};

/// Why a call failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// No connection could be opened, so the request was not sent. `broker_id` is `None` while bootstrapping.
    #[error("cannot connect to {servers}: {cause}")]
    Unreachable { servers: String, broker_id: Option<i32>, cause: UnreachableCause },
    /// The listener rejects the client's security settings, which `tls` and `mechanism` repeat. Retries do not help.
    #[error("{server}: {cause}")]
    Handshake { server: String, cause: HandshakeError, tls: bool, mechanism: Option<Mechanism> },
    /// A request got no valid response.
    #[error("{0}")]
    Request(Arc<ClientError>),
    /// A mutation was sent and got no valid response. It may have been applied.
    #[error("{0}; the request may have been applied")]
    Indeterminate(Arc<ClientError>),
    /// The response has an error code for `resource`.
    #[error("{resource}: {message} ({})", code.name())]
    Api { resource: String, code: ErrorCode, message: String },
    /// The response lacks the requested entry, such as a `topic` or a `group`.
    #[error("the response contains no {0}")]
    MissingEntry(&'static str),
    /// A message cannot be encoded, or has content that this version does not understand.
    #[error("{0}")]
    InvalidMessage(String),
    #[error("corrupt record batch: {0}")]
    CorruptBatch(String),
    #[error("topic {topic} has no partition {partition}")]
    UnknownPartition { topic: String, partition: i32 },
    #[error("partitions {partitions:?} of topic {topic} have no leader")]
    NoLeader { topic: String, partitions: Vec<i32> },
    /// Fetches failed for longer than the request timeout. `cause` is the last failure.
    #[error("cannot fetch from partition {topic}-{partition}: {cause}")]
    FetchTimeout { topic: String, partition: i32, cause: Box<Error> },
    #[error("the other members of group {group} do not support the {assignor} assignor")]
    InconsistentAssignor { group: String, assignor: &'static str },
}

impl Error {
    /// The error code, if the broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        if let Error::Api { code, .. } = self { Some(*code) } else { None }
    }

    /// Whether the broker supports no version of the API that this client does.
    pub fn is_unsupported(&self) -> bool {
        matches!(self.request_error(), Some(ClientError::Unsupported(_)))
            || self.code() == Some(ErrorCode::UnsupportedVersion)
    }

    /// Whether a broker could not be reached or did not respond, so that the request can succeed after a failover.
    pub fn is_connection_failure(&self) -> bool {
        matches!(self, Error::Unreachable { .. })
            || matches!(self.request_error(), Some(ClientError::Io(_) | ClientError::Timeout(_)))
    }

    pub(crate) fn request_error(&self) -> Option<&ClientError> {
        if let Error::Request(error) = self { Some(error) } else { None }
    }

    /// Reclassifies the failure of a mutation, unless the request was certainly not sent.
    pub(crate) fn into_indeterminate(self) -> Error {
        match self {
            Error::Request(error)
                if !matches!(*error, ClientError::Codec(CodecError::Unencodable(_)) | ClientError::Unsupported(_)) =>
            {
                Error::Indeterminate(error)
            }
            error => error,
        }
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Error {
        Error::Request(Arc::new(error))
    }
}

/// Turns a response's error code into [`Error::Api`]. The broker's message takes precedence over the code's default.
pub fn check(resource: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    if code == ErrorCode::None {
        return Ok(());
    }
    let message = message.filter(|text| !text.is_empty()).unwrap_or(code.default_message()).to_owned();
    Err(Error::Api { resource: resource.to_owned(), code, message })
}

/// Why no connection could be opened.
#[derive(Debug, Clone, thiserror::Error)]
pub enum UnreachableCause {
    #[error("no bootstrap server is configured")]
    NoAddress,
    #[error("the server does not speak the Kafka protocol")]
    NotKafka,
    #[error("{0}")]
    Transport(Arc<ClientError>),
}

impl UnreachableCause {
    /// The kind of the failed lookup or socket operation, if that is the cause.
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        match self {
            UnreachableCause::Transport(error) => match &**error {
                ClientError::Io(error) => Some(error.kind()),
                _ => None,
            },
            UnreachableCause::NoAddress | UnreachableCause::NotKafka => None,
        }
    }
}

/// How the listener's security protocol differs from the client's. A broker reports most mismatches only by closing
/// the connection, so those variants are inferred from the step at which it did.
#[derive(Debug, Clone, thiserror::Error)]
pub enum HandshakeError {
    #[error("the listener requires TLS")]
    TlsRequired,
    #[error("the listener requires SASL authentication")]
    SaslRequired,
    #[error("the broker closed the connection during the TLS handshake; the listener is probably plaintext")]
    ClosedDuringTls,
    #[error("the broker closed the connection after the TLS handshake; it probably requires a client certificate")]
    ClosedAfterTls,
    #[error("TLS handshake failed: {0}")]
    Tls(String),
    /// With TLS 1.3 the broker verifies the client's certificate after the client has finished its handshake.
    #[error("{0}")]
    TlsAlert(String),
    /// `code` is the Kafka error code, or 0 if the client aborted the exchange.
    #[error("SASL authentication failed: {message}")]
    Sasl { code: i16, message: String },
    /// A SASL response is malformed or has the wrong correlation id.
    #[error("{0}")]
    Protocol(String),
}

/// Why [`crate::tls::secure`] or [`crate::sasl::authenticate`] failed. The stream is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Codec(#[from] CodecError),
    #[error("the response has the wrong correlation id")]
    Correlation,
    /// Includes the likely remedy, if there is one.
    #[error("TLS handshake failed: {0}")]
    Tls(String),
    #[error("the listener requires TLS")]
    TlsRequired,
    /// `code` is the Kafka error code, or 0 if the client aborted the exchange.
    #[error("SASL authentication failed: {text}")]
    Sasl { code: i16, text: String },
}
