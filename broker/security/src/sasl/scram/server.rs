//! The server's side (`ScramSaslServer`). A user that does not exist gets as far as a wrong password, in the same time.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::scram::ScramMechanism;
use subtle::ConstantTimeEq;

use super::keys::{hmac, proved_key};
use super::messages::{ClientFinal, ClientFirst, auth_message, encoded, server_first};
use crate::principal::Principal;
use crate::sasl::directory::{Found, ScramDirectory};
use crate::sasl::step::{Failure, Step};

/// Kafka's words for a client that wants to be somebody else.
pub const OTHER_AUTHZID: &str =
    "Authentication failed: Client requested an authorization id that is different from username";

/// One log-in.
pub struct ScramServer {
    mechanism: ScramMechanism,
    directory: Arc<ScramDirectory>,
    state: State,
    by_token: bool,
}

enum State {
    /// Waits for the client's first message; this is our part of the nonce.
    First(String),
    /// Waits for the client's last message.
    Final(Challenge),
    /// Done or failed.
    Over,
}

/// A delegation token.
struct Token {
    id: String,
    /// How long it is valid.
    lifetime: Duration,
}

struct Challenge {
    user: String,
    /// Stands for the user, if the client logs in with one.
    token: Option<Token>,
    found: Found,
    nonce: String,
    client_first_bare: String,
    server_first: String,
}

impl fmt::Debug for ScramServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramServer").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl ScramServer {
    /// Waits for the client's first message. `nonce` is random and printable, without commas
    /// ([`random_text`](super::random_text)).
    pub fn new(mechanism: ScramMechanism, directory: Arc<ScramDirectory>, nonce: String) -> Self {
        Self { mechanism, directory, state: State::First(nonce), by_token: false }
    }

    /// Whether the client logs in with a delegation token.
    pub(in crate::sasl) fn is_by_token(&self) -> bool {
        self.by_token
    }

    pub(in crate::sasl) fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        let state = std::mem::replace(&mut self.state, State::Over);
        let message = std::str::from_utf8(token).map_err(|_| Failure::hidden("the message is not UTF-8"))?;
        match state {
            State::First(nonce) => self.challenge(message, &nonce),
            State::Final(challenge) => self.verify(message, challenge),
            State::Over => Err(Failure::hidden("a message after the last one")),
        }
    }

    fn challenge(&mut self, message: &str, ours: &str) -> Result<Step, Failure> {
        let first = ClientFirst::read(message).ok_or_else(|| Failure::hidden("no client first message"))?;
        if first.authzid.is_some_and(|authzid| authzid != first.user) {
            return Err(Failure::told(OTHER_AUTHZID).of(&first.user));
        }
        self.by_token = first.token_auth;
        let (user, token, found) = match first.token_auth {
            true => self.bearer(&first.user)?,
            false => (first.user.clone(), None, self.directory.find(&first.user, self.mechanism)),
        };
        let nonce = format!("{}{ours}", first.nonce);
        let server_first = server_first(&nonce, &found.credential.salt, found.credential.iterations);
        let answer = server_first.clone().into_bytes();
        let client_first_bare = first.bare.to_owned();
        self.state = State::Final(Challenge { user, token, found, nonce, client_first_bare, server_first });
        Ok(Step::Challenge(answer))
    }

    /// Who comes with the token of this id is its owner, as long as it is valid.
    fn bearer(&self, id: &str) -> Result<(String, Option<Token>, Found), Failure> {
        let bearer = self.directory.tokens.find(id, self.mechanism).map_err(|why| Failure::hidden(why).of(id))?;
        Ok((
            bearer.owner,
            Some(Token { id: id.to_owned(), lifetime: bearer.lifetime }),
            Found { credential: bearer.credential, real: true },
        ))
    }

    fn verify(&self, message: &str, challenge: Challenge) -> Result<Step, Failure> {
        let Challenge { user, token, found, nonce, client_first_bare, server_first } = challenge;
        let failed = |why| Err(Failure::hidden(why).of(&user));
        let Some(last) = ClientFinal::read(message) else { return failed("no client final message") };
        // As in Kafka: librdkafka before 2.10 sends its own part twice.
        if !last.nonce.ends_with(&nonce) {
            return failed("another nonce");
        }
        let auth = auth_message(&client_first_bare, &server_first, last.without_proof);
        let proved = proved_key(&found.credential, self.mechanism, &auth, &last.proof);
        let signature = hmac(self.mechanism, &found.credential.server_key, &[auth.as_bytes()]);
        let right = bool::from(proved.ct_eq(&found.credential.stored_key));
        // A password that was changed since the first message is an old one, and so is a token that has ended.
        let current = match &token {
            Some(token) => self.directory.tokens.find(&token.id, self.mechanism).is_ok(),
            None => self.directory.find(&user, self.mechanism).credential == found.credential,
        };
        if !(right && found.real && current) {
            return failed("wrong password, or no such user");
        }
        let lifetime = token.map(|token| token.lifetime);
        let last = format!("v={}", encoded(&signature)).into_bytes();
        Ok(Step::Done { last, user: Principal::user(user), lifetime })
    }
}
