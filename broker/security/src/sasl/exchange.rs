//! Dispatches SASL tokens to the server of the negotiated mechanism.

use super::MAX_TOKEN_BYTES;
use super::msk_iam::IamServer;
use super::oauth::OauthServer;
use super::plain::PlainServer;
use super::scram::ScramServer;
use super::step::{Failure, Step};
use crate::iam::AuthenticatedKey;

/// The server side of one authentication.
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
    /// Whether the client has asked to authenticate with a delegation token.
    pub fn is_by_token(&self) -> bool {
        matches!(self, Exchange::Scram(scram) if scram.is_by_token())
    }

    /// The access key that authenticated the client, if one did.
    pub(super) fn take_access_key(&mut self) -> Option<AuthenticatedKey> {
        match self {
            Exchange::Plain(_) | Exchange::Scram(_) => None,
            Exchange::Oauth(oauth) => oauth.key.take(),
            Exchange::Iam(iam) => iam.key.take(),
        }
    }

    /// Processes the client's next token.
    ///
    /// # Errors
    /// Authentication failed. Every later token fails too.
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
