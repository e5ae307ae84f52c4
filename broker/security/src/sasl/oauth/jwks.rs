//! JWT signature verification with a JWK Set (RFC 7517).

use std::fmt;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::{Map, Value};
use thiserror::Error;

/// Bounds the signature checks that one unauthenticated client can trigger.
const MAX_KEYS: usize = 100;

/// Public keys that can be reloaded while in use.
pub struct KeySet {
    keys: ArcSwap<Vec<Key>>,
    missed: OnceLock<Missed>,
}

/// Called with an unknown key id.
type Missed = Box<dyn Fn(&str) + Send + Sync>;

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeySet").field(&self.keys).finish()
    }
}

/// Why a token is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rejected(pub &'static str);

/// An unusable JWK Set.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeyError {
    #[error("it is no JWK Set: {0}")]
    Malformed(String),
    /// No key can verify signatures.
    #[error("it has no RSA key and no EC key on P-256 or P-384")]
    Empty,
    #[error("it has more than {MAX_KEYS} keys")]
    TooMany,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// If set, the key is used only with this algorithm.
    algorithm: Option<String>,
    public: Public,
}

#[derive(Debug)]
enum Public {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// Uncompressed points.
    P256(Vec<u8>),
    P384(Vec<u8>),
}

impl KeySet {
    /// Parses a JWK Set.
    ///
    /// # Errors
    /// See [`KeyError`].
    pub fn read(text: &str) -> Result<Self, KeyError> {
        Ok(Self { keys: ArcSwap::from_pointee(keys(text)?), missed: OnceLock::new() })
    }

    /// Reloads the keys. On error the previous keys stay in use.
    ///
    /// # Errors
    /// See [`KeyError`].
    pub fn replace(&self, text: &str) -> Result<(), KeyError> {
        self.keys.store(Arc::new(keys(text)?));
        Ok(())
    }

    /// Registers a callback for tokens that name an unknown key id. Unauthenticated clients control the id and the call
    /// rate, so the callback must be fast. Only the first registration has an effect.
    pub fn on_missing(&self, hear: impl Fn(&str) + Send + Sync + 'static) {
        let _ = self.missed.set(Box::new(hear));
    }

    /// Verifies the signature. If the header has a `kid`, only that key is tried.
    pub(super) fn verify(&self, header: &Map<String, Value>, signed: &[u8], signature: &[u8]) -> Result<(), Rejected> {
        if header.contains_key("crit") {
            return Err(Rejected("the token asks for an extension"));
        }
        let algorithm = text(header, "alg").ok_or(Rejected("the token names no algorithm"))?;
        let named = text(header, "kid");
        let keys = self.keys.load();
        let fits = |key: &&Key| {
            named.is_none_or(|id| key.id.as_deref() == Some(id))
                && key.algorithm.as_deref().is_none_or(|only| only == algorithm)
        };
        let mut known = false;
        for key in keys.iter().filter(fits) {
            known = true;
            if key.public.signed(algorithm, signed, signature) {
                return Ok(());
            }
        }
        if known {
            return Err(Rejected("the signature is wrong"));
        }
        if let (Some(id), Some(missed)) = (named, self.missed.get()) {
            missed(id);
        }
        Err(Rejected("no key fits the token"))
    }
}

impl Public {
    fn signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match (self, algorithm) {
            (Public::Rsa { n, e }, _) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).is_ok()
            }
            (Public::P256(point), "ES256") => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point).verify(message, signature).is_ok()
            }
            (Public::P384(point), "ES384") => {
                UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point).verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}

fn keys(text: &str) -> Result<Vec<Key>, KeyError> {
    let set: Value = serde_json::from_str(text).map_err(|error| KeyError::Malformed(error.to_string()))?;
    let all = set.get("keys").and_then(Value::as_array);
    let all = all.ok_or_else(|| KeyError::Malformed("there is no list \"keys\"".to_owned()))?;
    if all.len() > MAX_KEYS {
        return Err(KeyError::TooMany);
    }
    let keys: Vec<Key> = all.iter().filter_map(|key| read(key.as_object()?)).collect();
    if keys.is_empty() { Err(KeyError::Empty) } else { Ok(keys) }
}

/// `None` for keys of unsupported types and keys that are not meant for signature verification.
fn read(key: &Map<String, Value>) -> Option<Key> {
    let verifies = |operations: &Value| operations.as_array().is_some_and(|all| all.iter().any(|op| op == "verify"));
    if text(key, "use").is_some_and(|purpose| purpose != "sig") || !key.get("key_ops").is_none_or(verifies) {
        return None;
    }
    let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(key, name)?).ok();
    let point = |len: usize| {
        let (x, y) = (bytes("x")?, bytes("y")?);
        (x.len() == len && y.len() == len).then(|| [&[4][..], &x, &y].concat())
    };
    let public = match (text(key, "kty")?, text(key, "crv")) {
        ("RSA", _) => Public::Rsa { n: bytes("n")?, e: bytes("e")? },
        ("EC", Some("P-256")) => Public::P256(point(32)?),
        ("EC", Some("P-384")) => Public::P384(point(48)?),
        _ => return None,
    };
    Some(Key { id: text(key, "kid").map(str::to_owned), algorithm: text(key, "alg").map(str::to_owned), public })
}

pub(super) fn text<'a>(map: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    map.get(key)?.as_str()
}
