//! Response fields that pack a value and a message into one string. Released brokers send nothing else, so these are
//! wire formats.

use std::fmt;

const SEPARATOR: &str = ": ";

/// `BrokerFault::what` for a file or a directory: `PATH: CAUSE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PathFault<'a> {
    pub path: &'a str,
    pub cause: &'a str,
}

impl<'a> PathFault<'a> {
    pub fn encode(self) -> String {
        format!("{}{SEPARATOR}{}", self.path, self.cause)
    }

    /// `None` unless it is a fault of `path`. The caller names the path, because one may contain the separator.
    pub fn decode(what: &'a str, path: &'a str) -> Option<PathFault<'a>> {
        Some(PathFault { path, cause: what.strip_prefix(path)?.strip_prefix(SEPARATOR)? })
    }
}

/// Why an event source mapping fails. `AwsConsumer::error` is `CODE: MESSAGE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MappingCode<'a> {
    FunctionError,
    BatchItemFailure,
    InvalidResponse,
    RetryAttemptsExhausted,
    RecordAgeExceeded,
    MaximumPayloadSizeExceeded,
    /// The request to Lambda failed.
    Invoke(&'a str),
    /// The failure destination is a topic, and the write failed.
    Destination(&'a str),
    S3(&'a str),
    Other(&'a str),
}

/// Begins the message of an error that may name an object whose key has fields of records.
pub const PARTITIONED_OBJECT: &str = "failed to store a partitioned object: ";

/// The message of a delivery stream's error for a log, and for a user who may not read the records. Processors and
/// destinations quote them.
pub fn redact_delivery_error<'a>(code: &str, message: &'a str) -> &'a str {
    const OWN_SERVICES: [&str; 8] =
        ["Glue", "InternalError", "InvalidConfiguration", "Memory", "S3", "Secrets", "SlowResponse", "Source"];
    const OWN_KINDS: [&str; 8] = [
        "AccessDenied",
        "ConnectionFailed",
        "EntityNotFound",
        "InvalidSchema",
        "NotAllowed",
        "NotConfigured",
        "ResponseTimeout",
        "SchemaRegistryUnavailable",
    ];

    let (service, kind) = code.split_once('.').unwrap_or((code, ""));
    if (OWN_SERVICES.contains(&service) || OWN_KINDS.contains(&kind)) && !message.starts_with(PARTITIONED_OBJECT) {
        message
    } else {
        "the details are shown only to users who may read the records"
    }
}

/// The [`MappingCode::Other`] of a delivery that waits for memory.
pub const MEMORY_EXHAUSTED: &str = "Memory.Exhausted";
/// The [`MappingCode::Other`] of a mapping that waits for an invocation of its former owner.
pub const INVOCATION_ABANDONED: &str = "Invocation.Abandoned";

impl<'a> MappingCode<'a> {
    pub fn from_name(name: &'a str) -> MappingCode<'a> {
        match name.split_once('.') {
            Some(("Lambda", "FunctionError")) => Self::FunctionError,
            Some(("Lambda", "BatchItemFailure")) => Self::BatchItemFailure,
            Some(("Lambda", "InvalidResponse")) => Self::InvalidResponse,
            Some(("Lambda", "RetryAttemptsExhausted")) => Self::RetryAttemptsExhausted,
            Some(("Lambda", "RecordAgeExceeded")) => Self::RecordAgeExceeded,
            Some(("Lambda", "MaximumPayloadSizeExceeded")) => Self::MaximumPayloadSizeExceeded,
            Some(("Lambda", kind)) => Self::Invoke(kind),
            Some(("Destination", kind)) => Self::Destination(kind),
            Some(("S3", kind)) => Self::S3(kind),
            _ => Self::Other(name),
        }
    }

    /// A function's response can quote records.
    fn without_response(self, message: &str) -> &str {
        match self {
            Self::FunctionError | Self::InvalidResponse | Self::Invoke("InvokeFailed") => "Function call failed",
            Self::RetryAttemptsExhausted => message.split_once(';').map_or(message, |(position, _cause)| position),
            _ => message,
        }
    }

    /// An encoded error for a log, and for a user who may not read the source.
    pub fn redact(error: &str) -> String {
        let (name, message) = error.split_once(SEPARATOR).unwrap_or((error, ""));
        let code = MappingCode::from_name(name);
        code.encode(code.without_response(message))
    }

    pub fn encode(self, message: &str) -> String {
        format!("{self}{SEPARATOR}{message}")
    }

    pub fn decode(error: &'a str) -> MappingCode<'a> {
        let (name, _message) = error.split_once(SEPARATOR).unwrap_or((error, ""));
        Self::from_name(name)
    }
}

impl fmt::Display for MappingCode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FunctionError => f.write_str("Lambda.FunctionError"),
            Self::BatchItemFailure => f.write_str("Lambda.BatchItemFailure"),
            Self::InvalidResponse => f.write_str("Lambda.InvalidResponse"),
            Self::RetryAttemptsExhausted => f.write_str("Lambda.RetryAttemptsExhausted"),
            Self::RecordAgeExceeded => f.write_str("Lambda.RecordAgeExceeded"),
            Self::MaximumPayloadSizeExceeded => f.write_str("Lambda.MaximumPayloadSizeExceeded"),
            Self::Invoke(kind) => write!(f, "Lambda.{kind}"),
            Self::Destination(kind) => write!(f, "Destination.{kind}"),
            Self::S3(kind) => write!(f, "S3.{kind}"),
            Self::Other(name) => f.write_str(name),
        }
    }
}

impl From<MappingCode<'_>> for String {
    fn from(code: MappingCode<'_>) -> String {
        code.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_decodes_only_for_its_own_path() {
        let fault = PathFault { path: "/data/a: b", cause: "cannot read: gone" };
        let what = fault.encode();

        assert_eq!(what, "/data/a: b: cannot read: gone");
        assert_eq!(PathFault::decode(&what, fault.path), Some(fault));
        assert_eq!(PathFault::decode(&what, "/data"), None);
    }

    #[test]
    fn mapping_codes_round_trip_with_their_released_names() {
        for (code, name) in [
            (MappingCode::FunctionError, "Lambda.FunctionError"),
            (MappingCode::BatchItemFailure, "Lambda.BatchItemFailure"),
            (MappingCode::InvalidResponse, "Lambda.InvalidResponse"),
            (MappingCode::RetryAttemptsExhausted, "Lambda.RetryAttemptsExhausted"),
            (MappingCode::RecordAgeExceeded, "Lambda.RecordAgeExceeded"),
            (MappingCode::MaximumPayloadSizeExceeded, "Lambda.MaximumPayloadSizeExceeded"),
            (MappingCode::Invoke("NotConfigured"), "Lambda.NotConfigured"),
            (MappingCode::Destination("Unavailable"), "Destination.Unavailable"),
            (MappingCode::S3("KMS.NotApplied"), "S3.KMS.NotApplied"),
            (MappingCode::Other("Source.Unavailable"), "Source.Unavailable"),
            (MappingCode::Other("InternalError"), "InternalError"),
        ] {
            let error = code.encode("topic a.b: gone");

            assert_eq!(error, format!("{name}: topic a.b: gone"));
            assert_eq!(MappingCode::decode(&error), code);
        }
    }
}
