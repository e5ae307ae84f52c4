//! The SCRAM server (`ScramSaslServer`). An unknown user fails at the same step, and in the same time, as a wrong
//! password.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::scram::ScramMechanism;
use subtle::ConstantTimeEq;

use super::credential_cache::{Lookup, ScramCredentialCache};
use super::keys::{hmac, proved_key};
use super::messages::{ClientFinal, ClientFirst, auth_message, encoded, server_first};
use crate::principal::Principal;
use crate::sasl::step::{Failure, Step};

/// Kafka's message for an authorization id that differs from the user name.
pub const AUTHZID_MISMATCH: &str =
    "Authentication failed: Client requested an authorization id that is different from username";

/// The server side of one authentication.
pub struct ScramServer {
    mechanism: ScramMechanism,
    cache: Arc<ScramCredentialCache>,
    state: State,
    by_token: bool,
}

enum State {
    /// Awaits the client-first message. Holds the server's part of the nonce.
    First(String),
    /// Awaits the client-final message.
    Final(Challenge),
    /// Done or failed.
    Finished,
}

/// A delegation token.
struct Token {
    id: String,
    /// Time until it expires.
    lifetime: Duration,
}

struct Challenge {
    user: String,
    /// Set if the client authenticates with a delegation token.
    token: Option<Token>,
    lookup: Lookup,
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
    /// `nonce` must be random and printable, without commas ([`random_text`](super::random_text)).
    pub fn new(mechanism: ScramMechanism, cache: Arc<ScramCredentialCache>, nonce: String) -> Self {
        Self { mechanism, cache, state: State::First(nonce), by_token: false }
    }

    /// Whether the client authenticates with a delegation token.
    pub(in crate::sasl) fn is_by_token(&self) -> bool {
        self.by_token
    }

    pub(in crate::sasl) fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        let state = std::mem::replace(&mut self.state, State::Finished);
        let message = std::str::from_utf8(token).map_err(|_| Failure::hidden("the message is not UTF-8"))?;
        match state {
            State::First(nonce) => self.challenge(message, &nonce),
            State::Final(challenge) => self.verify(message, challenge),
            State::Finished => Err(Failure::hidden("unexpected message after the exchange ended")),
        }
    }

    fn challenge(&mut self, message: &str, server_nonce: &str) -> Result<Step, Failure> {
        let first = ClientFirst::read(message).ok_or_else(|| Failure::hidden("malformed client-first message"))?;
        if first.authzid.is_some_and(|authzid| authzid != first.user) {
            return Err(Failure::disclosed(AUTHZID_MISMATCH).with_user(&first.user));
        }

        self.by_token = first.token_auth;
        let (user, token, lookup) = if first.token_auth {
            self.token_credential(&first.user)?
        } else {
            (first.user.clone(), None, self.cache.find(&first.user, self.mechanism))
        };
        let nonce = format!("{}{server_nonce}", first.nonce);
        let server_first = server_first(&nonce, &lookup.credential.salt, lookup.credential.iterations);
        let response = server_first.clone().into_bytes();
        let client_first_bare = first.bare.to_owned();
        self.state = State::Final(Challenge { user, token, lookup, nonce, client_first_bare, server_first });
        Ok(Step::Challenge(response))
    }

    /// A valid delegation token authenticates as its owner.
    fn token_credential(&self, id: &str) -> Result<(String, Option<Token>, Lookup), Failure> {
        let token = self
            .cache
            .tokens
            .find(id, self.mechanism)
            .map_err(|reason| Failure::hidden(reason).with_claim(id, None))?;
        Ok((
            token.owner,
            Some(Token { id: id.to_owned(), lifetime: token.lifetime }),
            Lookup { credential: token.credential, real: true },
        ))
    }

    fn verify(&self, message: &str, challenge: Challenge) -> Result<Step, Failure> {
        let Challenge { user, token, lookup, nonce, client_first_bare, server_first } = challenge;
        let failed = |reason| Err(Failure::hidden(reason).with_user(&user));
        let Some(last) = ClientFinal::read(message) else { return failed("malformed client-final message") };
        // Kafka 4.3 and RFC 5802 require equality, but librdkafka before 2.10 sends its own part twice. A suffix
        // match still needs the server's random part.
        if !last.nonce.ends_with(&nonce) {
            return failed("nonce mismatch");
        }

        let auth = auth_message(&client_first_bare, &server_first, last.without_proof);
        let proved = proved_key(&lookup.credential, self.mechanism, &auth, &last.proof);
        let signature = hmac(self.mechanism, &lookup.credential.server_key, &[auth.as_bytes()]);
        let valid = bool::from(proved.ct_eq(&lookup.credential.stored_key));

        // Rejects a password that changed, or a token that expired, since the first message.
        let current = match &token {
            Some(token) => self.cache.tokens.find(&token.id, self.mechanism).is_ok(),
            None => self.cache.find(&user, self.mechanism).credential == lookup.credential,
        };
        if !(valid && lookup.real && current) {
            return failed("wrong password, or no such user");
        }

        let lifetime = token.map(|token| token.lifetime);
        let last = format!("v={}", encoded(&signature)).into_bytes();
        Ok(Step::Done { last, user: Principal::user(user), lifetime })
    }
}
