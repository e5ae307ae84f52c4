//! What every mechanism makes of a client's token: a step further, or a failure.

use std::time::Duration;

use crate::principal::Principal;

/// What follows from a client's token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The client has to answer this.
    Challenge(Vec<u8>),
    /// The client is `user`; these are the last bytes for it.
    Done {
        /// Possibly nothing.
        last: Vec<u8>,
        /// Who it was proved to be.
        user: Principal,
        /// How long what proved it is still valid, if it has an end.
        lifetime: Option<Duration>,
    },
}

/// Why a log-in came to nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// What the client is told. `None`: only that its credentials are invalid, which is all that a stranger may know
    /// of users and passwords.
    pub told: Option<String>,
    /// What the log says.
    pub why: &'static str,
    /// Who the client said it was, if it came to that.
    pub user: Option<String>,
}

impl Failure {
    /// A failure of which the client learns nothing.
    pub(super) fn hidden(why: &'static str) -> Self {
        Self { told: None, why, user: None }
    }

    /// A failure that the client is told of in these words.
    pub(super) fn told(why: &'static str) -> Self {
        Self { told: Some(why.to_owned()), why, user: None }
    }

    /// With the name that the client gave.
    pub(super) fn of(self, user: &str) -> Self {
        Self { user: Some(user.to_owned()), ..self }
    }
}
