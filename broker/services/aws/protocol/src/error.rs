//! Errors in AWS's form.

use millrace_aws_model::{InputError, Problem, Violation};
use millrace_frontend::cluster::ClusterError;
use millrace_metadata::ErrorCode;
use millrace_security::encryption::EncryptError;
use millrace_security::sigv4::SignatureError;

/// An error response. SDKs retry a status of 500 and above.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Error {
    pub status: u16,
    /// The exception's name in the service model.
    pub code: &'static str,
    pub message: String,
}

impl Error {
    /// An error with status 400.
    pub fn new(code: &'static str, message: impl Into<String>) -> Error {
        Error { status: 400, code, message: message.into() }
    }

    #[must_use]
    pub fn with_status(self, status: u16) -> Error {
        Error { status, ..self }
    }

    /// For a service that has another name for the error `from`.
    #[must_use]
    pub fn renamed(self, from: &str, to: &'static str) -> Error {
        if self.code == from { Error { code: to, ..self } } else { self }
    }

    /// The input violates a bound of the service model.
    pub fn validation(message: impl Into<String>) -> Error {
        Error::new("ValidationException", message)
    }

    pub fn invalid_argument(message: impl Into<String>) -> Error {
        Error::new("InvalidArgumentException", message)
    }

    pub fn not_found(message: impl Into<String>) -> Error {
        Error::new("ResourceNotFoundException", message)
    }

    pub fn in_use(message: impl Into<String>) -> Error {
        Error::new("ResourceInUseException", message)
    }

    pub fn limit_exceeded(message: impl Into<String>) -> Error {
        Error::new("LimitExceededException", message)
    }

    pub fn access_denied(message: impl Into<String>) -> Error {
        Error::new("AccessDeniedException", message)
    }

    /// Nothing happened, and the client should retry after a backoff. `service` is a signing name.
    pub fn throttled(service: &str, message: impl Into<String>) -> Error {
        let (code, status) = match service {
            "kinesis" | "dynamodb" => ("ProvisionedThroughputExceededException", 400),
            "firehose" => ("ServiceUnavailableException", 503),
            "kinesisvideo" => ("ClientLimitExceededException", 400),
            _ => ("TooManyRequestsException", 429),
        };
        Error::new(code, message).with_status(status)
    }

    pub(crate) fn out_of_memory(service: &str) -> Error {
        Error::throttled(
            service,
            "Other calls use the memory, or this caller's share of it; send fewer at once, or raise memory.limit.",
        )
    }

    /// The request may or may not have taken effect.
    pub fn internal(message: impl Into<String>) -> Error {
        Error::new("InternalFailureException", message).with_status(500)
    }
}

impl From<InputError> for Error {
    fn from(error: InputError) -> Error {
        match error {
            InputError::Malformed(message) => Error::new("SerializationException", message),
            InputError::Violation(violation) => violation.into(),
        }
    }
}

/// In AWS's wording.
impl From<Violation> for Error {
    fn from(violation: Violation) -> Error {
        let constraint = match violation.problem {
            Problem::Type(_) | Problem::Unknown => return Error::new("SerializationException", violation.to_string()),
            Problem::Unsupported(_) => return Error::invalid_argument(violation.to_string()),
            Problem::Missing => "not be null".to_owned(),
            Problem::Number { min, is_below: true, .. } => format!("have value greater than or equal to {min}"),
            Problem::Number { max, is_below: false, .. } => format!("have value less than or equal to {max}"),
            Problem::Length { min, is_below: true, .. } => format!("have length greater than or equal to {min}"),
            Problem::Length { max, is_below: false, .. } => format!("have length less than or equal to {max}"),
            Problem::Pattern(pattern) => format!("satisfy regular expression pattern: {pattern}"),
            Problem::Enum(names) => format!("satisfy enum value set: [{}]", names.join(", ")),
        };

        let members: Vec<String> = violation.path.split('.').map(lower_first).collect();
        Error::validation(format!(
            "1 validation error detected: Value at '{}' failed to satisfy constraint: Member must {constraint}",
            members.join(".")
        ))
    }
}

fn lower_first(name: &str) -> String {
    let (first, rest) = name.split_at_checked(1).unwrap_or(("", name));
    first.to_ascii_lowercase() + rest
}

impl From<EncryptError> for Error {
    fn from(error: EncryptError) -> Error {
        Error::internal(error.to_string())
    }
}

impl From<SignatureError> for Error {
    fn from(error: SignatureError) -> Error {
        let code = match error {
            SignatureError::Missing => "MissingAuthenticationTokenException",
            SignatureError::Malformed(_) => "IncompleteSignatureException",
            SignatureError::Expired(_) | SignatureError::Mismatch | SignatureError::ForeignHost => {
                "InvalidSignatureException"
            }
            SignatureError::UnknownKey => "UnrecognizedClientException",
        };
        Error::new(code, error.to_string()).with_status(403)
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Error {
        let message = error.to_string();
        match error {
            ClusterError::Conflict => Error::in_use(message),
            ClusterError::Rejected(error) => match error.code {
                ErrorCode::TopicAlreadyExists => Error::in_use(message),
                ErrorCode::PolicyViolation => Error::limit_exceeded(message),
                ErrorCode::InvalidTopicException | ErrorCode::InvalidConfig | ErrorCode::InvalidRecord => {
                    Error::invalid_argument(message)
                }
                ErrorCode::UnsupportedVersion => Error::new("UnsupportedOperationException", message),
                _ => Error::internal(message),
            },
            ClusterError::Retriable(_) | ClusterError::Indeterminate(_) | ClusterError::OutOfRange => {
                Error::internal(message)
            }
        }
    }
}
