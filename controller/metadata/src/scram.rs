//! SCRAM credentials (KIP-554, `UserScramCredentialRecord`). Only derived keys are stored, never passwords.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

/// `ScramMechanism.minIterations`.
pub const MIN_ITERATIONS: i32 = 4096;
/// `ScramControlManager.MAX_ITERATIONS`.
pub const MAX_ITERATIONS: i32 = 16_384;

/// A SCRAM mechanism, with Kafka's wire codes (`ScramMechanism`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramMechanism {
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// Returns `None` for an unknown wire code.
    pub fn from_code(code: i8) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// Returns `None` for an unknown SASL mechanism name.
    pub fn from_name(name: &str) -> Option<ScramMechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    pub fn code(self) -> i8 {
        self as i8
    }

    /// The SASL mechanism name.
    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }
}

/// The stored form of a password (RFC 5802, section 3). It does not reveal the password but allows offline guessing, so
/// it is never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Sent to any client that claims to be this user.
    pub salt: Box<[u8]>,
    pub stored_key: Box<[u8]>,
    pub server_key: Box<[u8]>,
    pub iterations: i32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").finish_non_exhaustive()
    }
}

/// One user's credential for one mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramUser {
    pub name: String,
    pub mechanism: ScramMechanism,
    pub credential: ScramCredential,
}

pub type UserCredentials = BTreeMap<ScramMechanism, Arc<ScramCredential>>;

/// A random seed for the challenges sent to unknown users. It makes them look like those for known users, on every
/// broker and across restarts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Decoy(pub [u8; 32]);

impl fmt::Debug for Decoy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decoy")
    }
}

/// All SCRAM users of a cluster. Clones share unchanged entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScramUsers {
    users: RedBlackTreeMapSync<String, Arc<UserCredentials>>,
    /// Created with the first user.
    pub decoy: Option<Decoy>,
}

impl ScramUsers {
    /// The user's credentials, sorted by mechanism.
    pub fn of(&self, name: &str) -> Option<&Arc<UserCredentials>> {
        self.users.get(name)
    }

    pub fn credential(&self, name: &str, mechanism: ScramMechanism) -> Option<&Arc<ScramCredential>> {
        self.users.get(name)?.get(&mechanism)
    }

    /// Every user, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Arc<UserCredentials>)> {
        self.users.iter()
    }

    pub fn len(&self) -> usize {
        self.users.size()
    }

    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Creates or replaces a credential.
    pub fn set(&mut self, user: &ScramUser) {
        let mut all = self.users.get(&user.name).map_or_else(UserCredentials::new, |all| (**all).clone());
        all.insert(user.mechanism, Arc::new(user.credential.clone()));
        self.users.insert_mut(user.name.clone(), Arc::new(all));
    }

    /// Removes a credential, and the user if it was the last one.
    pub fn remove(&mut self, name: &str, mechanism: ScramMechanism) {
        let Some(mut all) = self.users.get(name).map(|all| (**all).clone()) else { return };
        all.remove(&mechanism);
        if all.is_empty() {
            self.users.remove_mut(name);
        } else {
            self.users.insert_mut(name.to_owned(), Arc::new(all));
        }
    }
}

#[doc(hidden)]
pub use crate::compat::in_scram::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, mechanism: ScramMechanism) -> ScramUser {
        let credential =
            ScramCredential { salt: [1].into(), stored_key: [2].into(), server_key: [3].into(), iterations: 4096 };
        ScramUser { name: name.to_owned(), mechanism, credential }
    }

    #[test]
    fn removing_the_last_credential_removes_the_user() {
        let mut users = ScramUsers::default();
        for mechanism in ScramMechanism::ALL.iter() {
            users.set(&user("alice", *mechanism));
        }
        assert_eq!((users.len(), users.of("alice").unwrap().len()), (1, 2));
        users.remove("alice", ScramMechanism::Sha256);
        users.remove("alice", ScramMechanism::Sha256);
        assert!(users.credential("alice", ScramMechanism::Sha256).is_none());
        assert!(users.credential("alice", ScramMechanism::Sha512).is_some());
        users.remove("alice", ScramMechanism::Sha512);
        users.remove("bob", ScramMechanism::Sha512);
        assert_eq!(users, ScramUsers::default());
    }

    #[test]
    fn debug_output_hides_the_credential() {
        let shown = format!("{:?}", user("alice", ScramMechanism::Sha512));
        assert!(shown.contains("alice") && !shown.contains('['), "{shown}");
    }
}
