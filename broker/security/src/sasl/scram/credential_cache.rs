//! The SCRAM credentials of the latest metadata image, and decoy credentials for unknown users.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use millrace_metadata::scram::{Decoy, MIN_ITERATIONS, ScramCredential, ScramMechanism, ScramUsers};

use super::delegation_tokens::DelegationTokenCache;
use super::keys::{digest_bytes, hmac, text_of};

/// Looks up SCRAM credentials.
pub struct ScramCredentialCache {
    users: ArcSwap<ScramUsers>,
    /// Seeds decoys until the cluster has its first user.
    fallback_decoy: Decoy,
    pub(super) tokens: Arc<DelegationTokenCache>,
}

/// A real or decoy credential.
pub(super) struct Lookup {
    pub credential: Arc<ScramCredential>,
    /// False for a decoy, which never authenticates.
    pub real: bool,
}

impl fmt::Debug for ScramCredentialCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredentialCache").field("users", &self.users.load().len()).finish_non_exhaustive()
    }
}

impl ScramCredentialCache {
    /// Starts empty. `random` must be cryptographically secure.
    pub fn new(random: [u8; 32]) -> Self {
        let tokens = Arc::new(DelegationTokenCache::new(None, Duration::default));
        Self { users: ArcSwap::default(), fallback_decoy: Decoy(random), tokens }
    }

    /// Enables authentication with delegation tokens.
    #[must_use]
    pub fn with_tokens(self, tokens: Arc<DelegationTokenCache>) -> Self {
        Self { tokens, ..self }
    }

    /// Replaces all users.
    pub fn update(&self, users: &ScramUsers) {
        self.users.store(Arc::new(users.clone()));
    }

    /// Returns the user's credential, or a decoy that a client cannot tell from a real one. Both take the same time.
    pub(super) fn find(&self, name: &str, mechanism: ScramMechanism) -> Lookup {
        let users = self.users.load();
        let decoy = decoy_credential(
            users.decoy.unwrap_or(self.fallback_decoy),
            name,
            mechanism,
            common_iterations(&users, mechanism),
        );
        match users.credential(name, mechanism) {
            Some(credential) => Lookup { credential: credential.clone(), real: true },
            None => Lookup { credential: Arc::new(decoy), real: false },
        }
    }
}

/// Copies the first user's iteration count: a different count would reveal a decoy.
fn common_iterations(users: &ScramUsers, mechanism: ScramMechanism) -> i32 {
    let first = users.iter().take(16).find_map(|(_, credentials)| credentials.get(&mechanism));
    first.map_or(MIN_ITERATIONS, |credential| credential.iterations)
}

/// Identical on every attempt and every broker. The salt has the format that Kafka's tools generate.
fn decoy_credential(decoy: Decoy, name: &str, mechanism: ScramMechanism, iterations: i32) -> ScramCredential {
    let bytes = hmac(mechanism, &decoy.0, &[mechanism.name().as_bytes(), b"\0", name.as_bytes()]);
    let key = vec![0; digest_bytes(mechanism)];
    ScramCredential {
        salt: text_of(&bytes).into_bytes().into(),
        stored_key: key.clone().into(),
        server_key: key.into(),
        iterations,
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::scram::ScramUser;

    use super::*;

    const MECHANISM: ScramMechanism = ScramMechanism::Sha512;

    #[test]
    fn decoy_salts_are_stable() {
        let cache = ScramCredentialCache::new([1; 32]);
        let salt = |name: &str| cache.find(name, MECHANISM).credential.salt.clone();
        assert_eq!(salt("mallory"), salt("mallory"));
        assert_ne!(salt("mallory"), salt("eve"));
        let credential = ScramCredential {
            salt: b"salt".to_vec().into(),
            stored_key: [].into(),
            server_key: [].into(),
            iterations: 8192,
        };
        let mut users = ScramUsers::default();
        users.decoy = Some(Decoy([2; 32]));
        users.set(&ScramUser { name: "alice".into(), mechanism: MECHANISM, credential });
        cache.update(&users);
        assert!(cache.find("alice", MECHANISM).real);
        let unknown = cache.find("mallory", MECHANISM);
        assert_eq!((unknown.real, unknown.credential.iterations), (false, 8192));
        let restarted = ScramCredentialCache::new([3; 32]);
        restarted.update(&users);
        assert_eq!(restarted.find("mallory", MECHANISM).credential, unknown.credential);
        assert!(!cache.find("alice", ScramMechanism::Sha256).real);
    }
}
