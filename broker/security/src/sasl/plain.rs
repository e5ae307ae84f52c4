//! PLAIN (RFC 4616, `PlainSaslServer`, `PlainServerCallbackHandler`).
//!
//! ```text
//! [authzid] NUL user NUL password
//! ```

use std::collections::BTreeMap;
use std::fmt;

use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;

use super::step::{Failure, Step};
use crate::principal::Principal;
use crate::secret::Secret;

/// Digests have a fixed length, so comparing them does not reveal the password's length.
type Digest = [u8; 32];

/// A listener's PLAIN users, from its `user_<name>` JAAS options.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PlainUsers(BTreeMap<String, Digest>);

impl PlainUsers {
    /// If a name repeats, its last password wins.
    pub fn new(users: impl IntoIterator<Item = (String, Secret)>) -> Self {
        Self(users.into_iter().map(|(name, password)| (name, sha256(password.expose()))).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes as long for an unknown name as for a wrong password.
    fn accepts(&self, name: &str, password: &str) -> bool {
        let expected = self.0.get(name);
        bool::from(sha256(password).ct_eq(&expected.copied().unwrap_or_default())) && expected.is_some()
    }
}

impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

fn sha256(password: &str) -> Digest {
    let mut out = Digest::default();
    out.copy_from_slice(digest(&SHA256, password.as_bytes()).as_ref());
    out
}

/// The server side of one authentication.
#[derive(Debug)]
pub struct PlainServer {
    /// `None` after the single token.
    users: Option<PlainUsers>,
}

impl PlainServer {
    pub fn new(users: PlainUsers) -> Self {
        Self { users: Some(users) }
    }

    pub(super) fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        let users = self.users.take().ok_or_else(|| Failure::hidden("unexpected token after the exchange ended"))?;
        let text = std::str::from_utf8(token).map_err(|_| Failure::hidden("the token is not UTF-8"))?;
        let parts: Vec<&str> = text.splitn(4, '\0').collect();
        let [authzid, user, password] = parts[..] else {
            let client_message = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len());
            return Err(Failure {
                client_message: Some(client_message),
                ..Failure::hidden("the token does not have three parts")
            });
        };
        if user.is_empty() {
            return Err(Failure::disclosed("Authentication failed: username not specified"));
        }

        if password.is_empty() {
            return Err(Failure::disclosed("Authentication failed: password not specified").with_user(user));
        }
        if !users.accepts(user, password) {
            return Err(Failure::disclosed("Authentication failed: Invalid username or password").with_user(user));
        }
        if !authzid.is_empty() && authzid != user {
            return Err(Failure::disclosed(super::scram::AUTHZID_MISMATCH).with_user(user));
        }
        Ok(Step::Done { last: Vec::new(), user: Principal::user(user), lifetime: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> PlainServer {
        let secret = |text: &str| Secret::new(text);
        PlainServer::new(PlainUsers::new([("alice".into(), secret("wonder")), ("bob".into(), secret("b"))]))
    }

    #[test]
    fn correct_password_authenticates() {
        for token in ["\0alice\0wonder", "alice\0alice\0wonder"] {
            let done = Step::Done { last: vec![], user: Principal::user("alice"), lifetime: None };
            assert_eq!(server().step(token.as_bytes()), Ok(done));
        }
    }

    #[test]
    fn an_unknown_user_looks_like_a_wrong_password() {
        let client_message = |token: &str| server().step(token.as_bytes()).unwrap_err().client_message;
        assert_eq!(client_message("\0alice\0wrong"), client_message("\0nobody\0wonder"));
        assert_eq!(client_message("\0alice\0b"), client_message("\0alice\0wonder "));
        assert!(client_message("\0alice\0wrong").unwrap().ends_with("Invalid username or password"));
    }

    #[test]
    fn malformed_tokens_are_rejected() {
        let tokens: [&[u8]; 8] = [
            b"",
            b"alice",
            b"\0alice",
            b"\0\0p",
            b"\0alice\0",
            b"bob\0alice\0wonder",
            b"\0alice\0wonder\0",
            b"\xff\0a\0b",
        ];
        for token in tokens {
            assert!(server().step(token).is_err(), "{token:?}");
        }
    }

    #[test]
    fn second_token_is_rejected() {
        let mut server = server();
        assert!(server.step(b"\0alice\0wrong").is_err());
        assert!(server.step(b"\0alice\0wonder").is_err());
    }

    #[test]
    fn debug_output_hides_passwords() {
        let shown = format!("{:?}", server());
        assert!(shown.contains("alice") && !shown.contains("wonder"), "{shown}");
    }
}
