//! What can go wrong, in words for whoever typed the command: what happened, and in a second line what helps.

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
    /// No bootstrap server answers.
    Unreachable { servers: String, reason: String },
    /// A broker is there, and this client's settings do not fit its listener.
    Unfit { server: String, why: String, remedy: String, exit: Exit },
    /// A question got no answer.
    Call(Arc<ClientError>),
    /// A change was sent, and no answer came: nobody knows whether it was done.
    Unknown(Arc<ClientError>),
    /// The cluster said no.
    Refused { subject: String, code: ErrorCode, message: String },
    /// The command line makes no sense here.
    Usage { what: String, remedy: String },
    /// Anything else that cannot be done.
    Failed { what: String, remedy: String },
    /// Ctrl-C.
    Interrupted,
}

impl Error {
    /// Something that cannot be done, and what helps; the remedy may be empty.
    pub fn failed(what: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error::Failed { what: what.into(), remedy: remedy.into() }
    }

    /// A command line that makes no sense, and one that does.
    pub fn usage(what: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error::Usage { what: what.into(), remedy: remedy.into() }
    }

    /// Whether the broker does not know the API at all.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Error::Call(error) if matches!(**error, ClientError::Unsupported(_)))
            || matches!(self, Error::Refused { code: ErrorCode::UnsupportedVersion, .. })
    }

    /// Whether a question was sent, and the answer did not come in time.
    pub fn is_timeout(&self) -> bool {
        matches!(self, Error::Call(error) if matches!(**error, ClientError::Timeout(_)))
    }

    /// What the exit code says.
    pub fn exit(&self) -> Exit {
        match self {
            Error::Unreachable { .. } => Exit::Unreachable,
            Error::Unfit { exit, .. } => *exit,
            Error::Refused { code, .. } if is_permission(*code) => Exit::NotPermitted,
            Error::Usage { .. } => Exit::Usage,
            Error::Interrupted => Exit::Interrupted,
            Error::Call(_) | Error::Unknown(_) | Error::Refused { .. } | Error::Failed { .. } => Exit::Failed,
        }
    }

    /// What happened, without the remedy.
    pub fn what(&self) -> String {
        match self {
            Error::Unreachable { servers, reason } => format!("cannot reach a broker at {servers}: {reason}"),
            Error::Unfit { server, why, .. } => format!("{server}: {why}"),
            Error::Call(error) | Error::Unknown(error) => error.to_string(),
            Error::Refused { subject, code, message } => visible(format!("{subject}: {message} ({})", code.name())),
            Error::Usage { what, .. } | Error::Failed { what, .. } => what.clone(),
            Error::Interrupted => "interrupted".to_owned(),
        }
    }

    /// What helps; empty if nothing is known to.
    pub fn remedy(&self) -> &str {
        match self {
            Error::Unreachable { .. } => {
                "Is it running? Another address is given with --bootstrap-server host:port, or with a context."
            }
            Error::Unfit { remedy, .. } | Error::Usage { remedy, .. } | Error::Failed { remedy, .. } => remedy,
            Error::Call(_) if self.is_timeout() => "--timeout waits longer.",
            Error::Call(_) | Error::Interrupted => "",
            Error::Unknown(_) => "It may have been done all the same: look before you repeat the command.",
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
    code.name().ends_with("AUTHORIZATION_FAILED") || code == ErrorCode::SaslAuthenticationFailed
}

/// What helps where the broker's own words do not say it.
fn remedy(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "`millrace topic list --internal` shows what there is.",
        ErrorCode::GroupIdNotFound => "`millrace group list` shows what there is.",
        ErrorCode::BrokerIdNotRegistered => "`millrace broker list` shows what there is.",
        ErrorCode::SecurityDisabled => "Access rules need authorizer.class.name in the settings of the brokers.",
        ErrorCode::MessageTooLarge => "`millrace config explain topic NAME max.message.bytes` shows the limit.",
        ErrorCode::NonEmptyGroup => "Stop its members first.",
        ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::LeaderNotAvailable => {
            "The cluster may be electing: `millrace cluster status` shows it. Repeat the command then."
        }
        code if is_permission(code) => "The user who is logged in needs an access rule that allows it.",
        _ => "",
    }
}

/// Turns an error code of an answer into an error about `subject`.
pub fn check(subject: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
    Ok(millrace_client::check(subject, code, message)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brokers_own_words_come_first() {
        assert!(check("topic a", 0, Some("unused")).is_ok());
        let told = check("topic a", 36, Some("it is there already")).unwrap_err();
        assert_eq!(told.to_string(), "topic a: it is there already (TOPIC_ALREADY_EXISTS)");
        let silent = check("topic a", 3, None).unwrap_err();
        assert!(silent.to_string().contains("(UNKNOWN_TOPIC_OR_PARTITION)\n  `millrace topic list"), "{silent}");
    }

    #[test]
    fn scripts_can_tell_missing_rights_from_other_refusals() {
        assert_eq!(check("topic a", 29, None).unwrap_err().exit(), Exit::NotPermitted);
        assert_eq!(check("cluster", 31, None).unwrap_err().exit(), Exit::NotPermitted);
        assert_eq!(check("topic a", 36, None).unwrap_err().exit(), Exit::Failed);
    }
}
