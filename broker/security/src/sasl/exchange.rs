//! One log-in with one mechanism, as the server sees it.

use super::MAX_TOKEN_BYTES;
use super::iam::IamServer;
use super::oauth::OauthServer;
use super::plain::PlainServer;
use super::scram::ScramServer;
use super::step::{Failure, Step};
use crate::iam::KeyUse;

/// The server's side of a mechanism.
#[derive(Debug)]
pub enum Exchange {
    /// See [`super::Mechanism::Plain`].
    Plain(PlainServer),
    /// See [`super::Mechanism::Scram`].
    Scram(Box<ScramServer>),
    /// See [`super::Mechanism::OauthBearer`].
    Oauth(OauthServer),
    /// See [`super::Mechanism::AwsMskIam`].
    Iam(IamServer),
}

impl Exchange {
    /// Whether the client logs in with a delegation token, as far as it has said how.
    pub fn is_by_token(&self) -> bool {
        matches!(self, Exchange::Scram(scram) if scram.is_by_token())
    }

    /// The access key that authenticated the client, if one did.
    pub(super) fn take_access_key(&mut self) -> Option<KeyUse> {
        match self {
            Exchange::Plain(_) | Exchange::Scram(_) => None,
            Exchange::Oauth(oauth) => oauth.key.take(),
            Exchange::Iam(iam) => iam.key.take(),
        }
    }

    /// Takes the client's next token in.
    ///
    /// # Errors
    /// The log-in failed; every later token fails as well.
    pub fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Failure::hidden("the token is too long"));
        }
        match self {
            Exchange::Plain(plain) => plain.step(token),
            Exchange::Scram(scram) => scram.step(token),
            Exchange::Oauth(oauth) => oauth.step(token),
            Exchange::Iam(iam) => iam.step(token),
        }
    }
}
