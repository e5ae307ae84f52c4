//! Delegation tokens (`DelegationTokenManager`, `DelegationTokenCache`). A token's secret is the HMAC of its id under a
//! key that all brokers share, so it is never stored. Its Base64 form is the SCRAM password.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use millrace_metadata::TokenId;
use millrace_metadata::delegation_token::{DelegationToken, DelegationTokens};
use millrace_metadata::scram::{MIN_ITERATIONS, ScramCredential, ScramMechanism};
use parking_lot::RwLock;
use ring::hmac::{self, HMAC_SHA512};

use super::keys::{credential, salted_password, text_of};
use super::messages::encoded;
use crate::principal::Principal;
use crate::secret::Secret;

const HMAC_BYTES: usize = 64;

type Hmac = [u8; HMAC_BYTES];

/// The delegation tokens of the latest metadata image, with their HMACs.
pub struct DelegationTokenCache {
    /// `None` disables delegation tokens.
    key: Option<hmac::Key>,
    /// Returns the time since the Unix epoch.
    clock: fn() -> Duration,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    tokens: Arc<DelegationTokens>,
    secrets: BTreeMap<TokenId, Arc<TokenSecret>>,
    ids: HashMap<Hmac, TokenId>,
}

struct TokenSecret {
    hmac: Hmac,
    /// One per mechanism. Derived on first use, because each takes milliseconds.
    credentials: [OnceLock<Arc<ScramCredential>>; ScramMechanism::ALL.len()],
}

/// What SCRAM needs to authenticate a delegation token.
pub(super) struct TokenCredential {
    pub credential: Arc<ScramCredential>,
    /// The client authenticates as this user.
    pub owner: String,
    /// Time until the token expires.
    pub lifetime: Duration,
}

impl fmt::Debug for DelegationTokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelegationTokenCache").field("enabled", &self.is_enabled()).finish_non_exhaustive()
    }
}

impl DelegationTokenCache {
    /// Starts empty, and stays empty without a secret key.
    pub fn new(secret: Option<&Secret>, clock: fn() -> Duration) -> Self {
        let key = secret.map(|secret| hmac::Key::new(HMAC_SHA512, secret.expose().as_bytes()));
        Self { key, clock, state: RwLock::default() }
    }

    /// Whether the broker has a secret key.
    pub fn is_enabled(&self) -> bool {
        self.key.is_some()
    }

    /// The token's HMAC, or `None` without a secret key.
    pub fn hmac(&self, id: TokenId) -> Option<Vec<u8>> {
        self.sign(id).map(|hmac| hmac.to_vec())
    }

    fn sign(&self, id: TokenId) -> Option<Hmac> {
        let tag = hmac::sign(self.key.as_ref()?, id.to_string().as_bytes());
        tag.as_ref().try_into().ok()
    }

    /// Replaces all tokens.
    pub fn update(&self, tokens: &Arc<DelegationTokens>) {
        if !self.is_enabled() {
            return;
        }

        let mut state = self.state.write();
        let State { tokens: current, secrets, ids } = &mut *state;
        secrets.retain(|id, secret| {
            let retained = tokens.contains_key(id);
            if !retained {
                ids.remove(&secret.hmac);
            }
            retained
        });

        for id in tokens.keys() {
            if !secrets.contains_key(id)
                && let Some(hmac) = self.sign(*id)
            {
                secrets.insert(*id, Arc::new(TokenSecret { hmac, credentials: Default::default() }));
                ids.insert(hmac, *id);
            }
        }

        *current = tokens.clone();
    }

    /// Finds the token that has this HMAC.
    pub fn find_by_hmac(&self, hmac: &[u8]) -> Option<TokenId> {
        let hmac: &Hmac = hmac.try_into().ok()?;
        self.state.read().ids.get(hmac).copied()
    }

    /// Looks up a token for authentication. Ids have 122 random bits and cannot be guessed, so rejecting an unknown id
    /// early reveals nothing.
    pub(super) fn find(&self, id: &str, mechanism: ScramMechanism) -> Result<TokenCredential, &'static str> {
        if !self.is_enabled() {
            return Err("delegation tokens need delegation.token.secret.key");
        }

        let found = || {
            let id: TokenId = id.parse().ok()?;
            let state = self.state.read();
            Some((state.tokens.get(&id)?.clone(), state.secrets.get(&id)?.clone()))
        };
        let (token, secret) = found().ok_or("no such delegation token")?;
        let now = (self.clock)();
        let lifetime = lifetime(&token, now).ok_or("the delegation token has expired")?;
        let owner = Principal::read(&token.owner).name().to_owned();
        Ok(TokenCredential { credential: secret.credential(mechanism), owner, lifetime })
    }
}

fn lifetime(token: &DelegationToken, now: Duration) -> Option<Duration> {
    let end_ms = u64::try_from(token.expires_ms.min(token.max_ms)).ok()?;
    Duration::from_millis(end_ms).checked_sub(now).filter(|left| !left.is_zero())
}

impl TokenSecret {
    fn credential(&self, mechanism: ScramMechanism) -> Arc<ScramCredential> {
        let slot = match mechanism {
            ScramMechanism::Sha256 => &self.credentials[0],
            ScramMechanism::Sha512 => &self.credentials[1],
        };
        let compute = || {
            // A deterministic salt is safe, because the password is random.
            let salt = text_of(&super::keys::hmac(mechanism, &self.hmac, &[b"salt"])).into_bytes();
            let salted = salted_password(mechanism, &encoded(&self.hmac), &salt, MIN_ITERATIONS);
            Arc::new(credential(mechanism, &salted, &salt, MIN_ITERATIONS))
        };
        slot.get_or_init(compute).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(id: u8, expires_ms: i64) -> DelegationToken {
        DelegationToken {
            id: TokenId([id; 16]),
            owner: "User:alice".into(),
            requester: "User:alice".into(),
            renewers: vec![],
            issued_ms: 0,
            max_ms: 10_000,
            expires_ms,
        }
    }

    fn cache(secret: Option<&str>, tokens: &[DelegationToken]) -> DelegationTokenCache {
        let secret = secret.map(Secret::new);
        let cache = DelegationTokenCache::new(secret.as_ref(), || Duration::from_millis(1000));
        cache.update(&Arc::new(tokens.iter().map(|token| (token.id, Arc::new(token.clone()))).collect()));
        cache
    }

    #[test]
    fn token_hmac_matches_kafka() {
        let cache = cache(Some("secret"), &[token(0, 5000)]);
        let hmac = cache.hmac(TokenId::ZERO).unwrap();
        // echo -n AAAAAAAAAAAAAAAAAAAAAA | openssl dgst -sha512 -hmac secret -binary | base64
        assert_eq!(
            encoded(&hmac),
            "SZCLlhU5wnQFKbKO9X4zYY70xDyZ50wlHVIW65PEYJom/pXVJBN5RsMAIXO1Mad0f3LcH+vqHFy93svY0VK91A=="
        );
        assert_eq!(cache.find_by_hmac(&hmac), Some(TokenId::ZERO));
        assert_eq!(cache.find_by_hmac(&hmac[1..]), None);
        assert_eq!(cache.find_by_hmac(&[0; 64]), None);
        assert!(!format!("{cache:?}").contains("secret"));
    }

    #[test]
    fn expired_and_removed_tokens_are_rejected() {
        let cache = cache(Some("secret"), &[token(1, 1001), token(2, 1000), token(3, 20_000)]);
        let find = |id: u8| cache.find(&TokenId([id; 16]).to_string(), ScramMechanism::Sha512);
        assert_eq!(
            find(1).map(|bearer| (bearer.owner, bearer.lifetime)),
            Ok(("alice".to_owned(), Duration::from_millis(1)))
        );
        assert_eq!(find(2).err(), Some("the delegation token has expired"));
        assert_eq!(find(3).map(|bearer| bearer.lifetime), Ok(Duration::from_secs(9)));
        let hmac = cache.hmac(TokenId([1; 16])).unwrap();
        cache.update(&Arc::default());
        assert_eq!((find(1).err(), cache.find_by_hmac(&hmac)), (Some("no such delegation token"), None));
        assert_eq!(cache.find("alice", ScramMechanism::Sha256).err(), Some("no such delegation token"));
    }

    #[test]
    fn tokens_are_disabled_without_a_secret_key() {
        let cache = cache(None, &[token(1, 5000)]);
        assert_eq!((cache.is_enabled(), cache.hmac(TokenId([1; 16]))), (false, None));
        assert!(cache.find(&TokenId([1; 16]).to_string(), ScramMechanism::Sha256).is_err());
    }
}
