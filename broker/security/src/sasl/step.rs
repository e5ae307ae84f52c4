//! The result of processing one SASL token, common to all mechanisms.

use std::time::Duration;

use crate::principal::Principal;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The client must respond to this challenge.
    Challenge(Vec<u8>),
    /// Authentication succeeded.
    Done {
        /// The server's final message, possibly empty.
        last: Vec<u8>,
        user: Principal,
        /// Time until the credential expires, if it does.
        lifetime: Option<Duration>,
    },
}

/// Why authentication failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The message for the client. `None` sends the generic "invalid credentials", which reveals nothing about users or
    /// passwords.
    pub client_message: Option<String>,
    /// The reason for the log.
    pub reason: &'static str,
    /// The user name that the client claimed, if it got that far.
    pub user: Option<String>,
    /// Whom that name stands for, if that is known.
    pub principal: Option<Principal>,
}

impl Failure {
    /// The client gets only the generic message.
    pub(super) fn hidden(reason: &'static str) -> Self {
        Self { client_message: None, reason, user: None, principal: None }
    }

    /// The client gets `reason` as the message.
    pub(super) fn disclosed(reason: &'static str) -> Self {
        Self { client_message: Some(reason.to_owned()), reason, user: None, principal: None }
    }

    pub(super) fn with_user(self, user: &str) -> Self {
        self.with_claim(user, Some(Principal::user(user)))
    }

    /// For a name that is not a user's, such as the id of an access key or a token.
    pub(super) fn with_claim(self, name: &str, principal: Option<Principal>) -> Self {
        Self { user: Some(name.to_owned()), principal, ..self }
    }
}
