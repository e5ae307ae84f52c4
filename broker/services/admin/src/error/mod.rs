//! User-facing errors: the failure on one line, the remedy on the next.

mod client;
mod exit_code;

use std::fmt;
use std::sync::Arc;

use millrace_metadata::ErrorCode;
use millrace_wire::ClientError;

use crate::text::visible;
pub use exit_code::Exit;

/// Why a command failed.
#[derive(Debug)]
pub enum Error {
    /// No bootstrap server responded.
    Unreachable {
        servers: String,
        reason: String,
        io_kind: Option<std::io::ErrorKind>,
    },
    /// The client settings do not match the broker's listener.
    Handshake {
        server: String,
        why: String,
        remedy: String,
        exit: Exit,
    },
    /// A read request failed.
    Call(Arc<ClientError>),
    /// A change was sent but got no response, so it may have been applied.
    Unknown(Arc<ClientError>),
    /// The cluster returned an error code.
    Refused {
        subject: String,
        code: ErrorCode,
        message: String,
    },
    /// Invalid arguments.
    Usage {
        what: String,
        remedy: String,
    },
    /// Any other failure.
    Failed {
        what: String,
        remedy: String,
    },
    Interrupted,
}

impl Error {
    /// A general failure. The remedy may be empty.
    pub fn failed(what: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error::Failed { what: what.into(), remedy: remedy.into() }
    }

    /// A usage error and how to correct it.
    pub fn usage(what: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error::Usage { what: what.into(), remedy: remedy.into() }
    }

    /// Whether the broker does not support the API.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Error::Call(error) if matches!(**error, ClientError::Unsupported(_)))
            || matches!(self, Error::Refused { code: ErrorCode::UnsupportedVersion, .. })
    }

    /// Whether a read request timed out.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Error::Call(error) if matches!(**error, ClientError::Timeout(_)))
    }

    pub fn exit(&self) -> Exit {
        match self {
            Error::Unreachable { .. } => Exit::Unreachable,
            Error::Handshake { exit, .. } => *exit,
            Error::Refused { code, .. } if is_permission(*code) => Exit::NotPermitted,
            Error::Usage { .. } => Exit::Usage,
            Error::Interrupted => Exit::Interrupted,
            Error::Call(_) | Error::Unknown(_) | Error::Refused { .. } | Error::Failed { .. } => Exit::Failed,
        }
    }

    /// The message without the remedy.
    pub fn what(&self) -> String {
        match self {
            Error::Unreachable { servers, reason, .. } => format!("cannot reach a broker at {servers}: {reason}"),
            Error::Handshake { server, why, .. } => format!("{server}: {why}"),
            Error::Call(error) | Error::Unknown(error) => error.to_string(),
            Error::Refused { subject, code, message } => visible(format!("{subject}: {message} ({})", code.name())),
            Error::Usage { what, .. } | Error::Failed { what, .. } => what.clone(),
            Error::Interrupted => "interrupted".to_owned(),
        }
    }

    /// The remedy; empty if none is known.
    pub fn remedy(&self) -> &str {
        match self {
            Error::Unreachable { .. } => {
                "Check that it is running, or select another address with --bootstrap-server \
                     host:port or a context."
            }
            Error::Handshake { remedy, .. } | Error::Usage { remedy, .. } | Error::Failed { remedy, .. } => remedy,
            Error::Call(_) if self.is_timeout() => "Increase --timeout to wait longer.",
            Error::Call(_) | Error::Interrupted => "",
            Error::Unknown(_) => "The change may still have been applied. Check before you retry.",
            Error::Refused { code, .. } => remedy(*code),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what())?;
        match self.remedy() {
            "" => Ok(()),
            remedy => write!(f, "\n  {remedy}"),
        }
    }
}

fn is_permission(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed
            | ErrorCode::SaslAuthenticationFailed
    )
}

/// Remedies for error codes whose broker message has none.
fn remedy(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "`millrace topic list --internal` lists all topics.",
        ErrorCode::GroupIdNotFound => "`millrace group list` lists all groups.",
        ErrorCode::BrokerIdNotRegistered => "`millrace broker list` lists all brokers.",
        ErrorCode::SecurityDisabled => "ACLs require authorizer.class.name to be set on the brokers.",
        ErrorCode::MessageTooLarge => "`millrace config explain topic NAME max.message.bytes` shows the limit.",
        ErrorCode::KafkaStorageError => "A disk or the bucket has failed. Run `millrace doctor` to find the cause.",
        ErrorCode::NonEmptyGroup => "Stop its members first.",
        ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::LeaderNotAvailable => {
            "An election may be in progress; check `millrace cluster status`. Repeat the command when \
                 it is over."
        }
        code if is_permission(code) => "The authenticated user needs an ACL that allows this operation.",
        _ => "",
    }
}

/// Converts a response's error code into an error about `subject`.
pub fn check(subject: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
    Ok(millrace_client::check(subject, code, message)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_broker_message_takes_precedence() {
        assert!(check("topic a", 0, Some("unused")).is_ok());
        let reported = check("topic a", 36, Some("it is there already")).unwrap_err();
        assert_eq!(reported.to_string(), "topic a: it is there already (TOPIC_ALREADY_EXISTS)");
        let silent = check("topic a", 3, None).unwrap_err();
        assert!(silent.to_string().contains("(UNKNOWN_TOPIC_OR_PARTITION)\n  `millrace topic list"), "{silent}");
    }

    #[test]
    fn authorization_errors_have_their_own_exit_code() {
        assert_eq!(check("topic a", 29, None).unwrap_err().exit(), Exit::NotPermitted);
        assert_eq!(check("cluster", 31, None).unwrap_err().exit(), Exit::NotPermitted);
        assert_eq!(check("topic a", 36, None).unwrap_err().exit(), Exit::Failed);
    }
}
