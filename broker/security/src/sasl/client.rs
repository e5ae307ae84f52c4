//! The SASL client, for inter-broker connections and tools (`ScramSaslClient`, `PlainSaslClient`,
//! `OAuthBearerSaslClient`).

use std::fmt;

use millrace_metadata::scram::{MAX_ITERATIONS, MIN_ITERATIONS, ScramMechanism};
use subtle::ConstantTimeEq;
use thiserror::Error;

use super::mechanism::Mechanism;
use super::scram::{
    ClientKeys, ServerFirst, auth_message, client_final_bare, client_first_bare, salted_password, server_signature_of,
};
use crate::secret::Credentials;

/// Why client authentication failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LoginError {
    /// The server's message is invalid for the mechanism.
    #[error("malformed {0} response")]
    Malformed(Mechanism),
    /// The server did not prove that it has the user's SCRAM credential.
    #[error("the server's SCRAM signature is invalid: it does not have this user's credential")]
    InvalidServerSignature,
    /// The mechanism cannot use a user name and password.
    #[error("client authentication with {0} is not supported; choose another mechanism")]
    Unsupported(Mechanism),
}

/// The client's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginStep {
    /// Send this token, then pass the response to [`Login::step`].
    Send(Vec<u8>),
    /// Authentication succeeded.
    Done,
}

/// The client side of one authentication.
pub struct Login {
    mechanism: Mechanism,
    credentials: Credentials,
    nonce: String,
    state: State,
}

enum State {
    Start,
    PlainSent,
    TokenSent,
    SignatureSent,
    FirstSent(ScramMechanism),
    /// Holds the expected server signature.
    FinalSent(Vec<u8>),
    Finished,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl Login {
    /// `nonce` is as for [`super::ScramServer::new`]. With OAUTHBEARER and AWS_MSK_IAM, the password is the token.
    pub fn new(mechanism: Mechanism, credentials: Credentials, nonce: String) -> Self {
        Self { mechanism, credentials, nonce, state: State::Start }
    }

    /// Processes the server's response, which is empty on the first call. SCRAM's second step takes milliseconds of
    /// CPU.
    ///
    /// # Errors
    /// Authentication failed, and the connection must be closed.
    pub fn step(&mut self, response: &[u8]) -> Result<LoginStep, LoginError> {
        match std::mem::replace(&mut self.state, State::Finished) {
            State::Start => self.begin().map(LoginStep::Send),
            State::PlainSent | State::TokenSent if response.is_empty() => Ok(LoginStep::Done),
            State::SignatureSent => Ok(LoginStep::Done),
            // Acknowledges the error challenge. The next response carries the error.
            State::TokenSent => Ok(LoginStep::Send(vec![1])),
            State::FirstSent(scram) => self.prove(scram, response),
            State::FinalSent(expected) => {
                let signature = std::str::from_utf8(response).ok().and_then(server_signature_of);
                let signature = signature.ok_or(LoginError::Malformed(self.mechanism))?;
                if bool::from(signature.ct_eq(&expected)) {
                    Ok(LoginStep::Done)
                } else {
                    Err(LoginError::InvalidServerSignature)
                }
            }
            State::PlainSent | State::Finished => Err(LoginError::Malformed(self.mechanism)),
        }
    }

    fn begin(&mut self) -> Result<Vec<u8>, LoginError> {
        let Credentials { user, password } = &self.credentials;
        Ok(match self.mechanism {
            Mechanism::Plain => {
                self.state = State::PlainSent;
                format!("\0{user}\0{}", password.expose()).into_bytes()
            }
            Mechanism::Scram(scram) => {
                self.state = State::FirstSent(scram);
                format!("n,,{}", client_first_bare(user, &self.nonce)).into_bytes()
            }
            Mechanism::OauthBearer => {
                self.state = State::TokenSent;
                format!("n,,\u{1}auth=Bearer {}\u{1}\u{1}", password.expose()).into_bytes()
            }
            Mechanism::AwsMskIam if password.expose().starts_with('{') => {
                self.state = State::SignatureSent;
                password.expose().as_bytes().to_vec()
            }
            Mechanism::AwsMskIam => return Err(LoginError::Unsupported(self.mechanism)),
        })
    }

    fn prove(&mut self, scram: ScramMechanism, response: &[u8]) -> Result<LoginStep, LoginError> {
        let malformed = LoginError::Malformed(self.mechanism);
        let response = std::str::from_utf8(response).map_err(|_| malformed)?;
        let first = ServerFirst::read(response).ok_or(malformed)?;
        // Bounds the work that an unverified server can demand.
        let in_range = (MIN_ITERATIONS..=MAX_ITERATIONS).contains(&first.iterations);
        if !in_range || !first.nonce.starts_with(&self.nonce) || first.nonce.len() == self.nonce.len() {
            return Err(malformed);
        }

        let Credentials { user, password } = &self.credentials;
        let salted = salted_password(scram, password.expose(), &first.salt, first.iterations);
        let keys = ClientKeys::new(scram, &salted);
        let bare = client_final_bare(first.nonce);
        let auth = auth_message(&client_first_bare(user, &self.nonce), response, &bare);
        self.state = State::FinalSent(keys.server_signature(&auth));
        Ok(LoginStep::Send(format!("{bare},p={}", super::scram::encoded(&keys.proof(&auth))).into_bytes()))
    }
}
