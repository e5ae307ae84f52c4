//! Validates JSON Web Tokens (RFC 7519) as Kafka's brokers do (`ValidatorAccessTokenValidator`,
//! `OAuthBearerUnsecuredJws`).

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value};

use super::jwks::{InvalidToken, KeySet, text};

/// The requirements on a token.
#[derive(Debug)]
pub struct JwtValidator {
    /// The trusted signing keys. `None` accepts unsecured tokens, which any client can create.
    pub keys: Option<KeySet>,
    /// The required `iss`, if any.
    pub issuer: Option<String>,
    /// `aud` must name one of these. If there are none, a signed token must have no `aud` (RFC 7519, 4.1.3).
    pub audiences: Vec<String>,
    /// Accepts any `aud` if `audiences` is empty.
    pub allows_unverified_audience: bool,
    /// The claim that names the user.
    pub user_claim: String,
    /// The allowed clock skew.
    pub skew: Duration,
}

/// The result of a successful validation.
#[derive(Debug, PartialEq, Eq)]
pub struct ValidToken {
    pub user: String,
    /// Time until the token expires.
    pub lifetime: Duration,
}

impl JwtValidator {
    /// Validates a token. `now` is the time since the Unix epoch.
    pub fn check(&self, token: &str, now: Duration) -> Result<ValidToken, InvalidToken> {
        let [header, payload, signature] = token.splitn(4, '.').collect::<Vec<_>>()[..] else {
            return Err(InvalidToken("the token does not have three parts"));
        };

        let signed = &token[..header.len() + 1 + payload.len()];
        let header = object(header).ok_or(InvalidToken("the token's header is malformed"))?;
        match &self.keys {
            Some(keys) => {
                let signature =
                    URL_SAFE_NO_PAD.decode(signature).map_err(|_| InvalidToken("the signature is malformed"))?;
                keys.verify(&header, signed.as_bytes(), &signature)?;
            }
            None if text(&header, "alg") == Some("none") && signature.is_empty() => {}
            None => return Err(InvalidToken("no JWKS is configured, so only unsecured tokens are accepted")),
        }

        self.claims(&object(payload).ok_or(InvalidToken("the token's claims are malformed"))?, now)
    }

    fn claims(&self, claims: &Map<String, Value>, now: Duration) -> Result<ValidToken, InvalidToken> {
        let now = now.as_secs_f64();
        let skew = self.skew.as_secs_f64();
        let expires = time(claims, "exp")?.ok_or(InvalidToken("the token has no expiration time"))?;
        if expires + skew <= now {
            return Err(InvalidToken("the token has expired"));
        }

        let not_before = time(claims, "nbf")?;
        let issued = time(claims, "iat")?;
        if not_before.into_iter().chain(issued).any(|at| at - skew > now || at > expires) {
            return Err(InvalidToken("the token is not valid yet"));
        }
        if issued.is_none() && self.keys.is_some() {
            return Err(InvalidToken("the token has no iat claim"));
        }
        if self.issuer.as_deref().is_some_and(|issuer| text(claims, "iss") != Some(issuer)) {
            return Err(InvalidToken("the token is from another issuer"));
        }

        let is_unverified = self.audiences.is_empty() && self.keys.is_some() && claims.contains_key("aud");
        if is_unverified && !self.allows_unverified_audience {
            return Err(InvalidToken("the token has an audience, and sasl.oauthbearer.expected.audience is not set"));
        }
        if !self.audiences.is_empty() && !self.matches_audience(claims.get("aud")) {
            return Err(InvalidToken("the token is for another audience"));
        }

        let user = text(claims, &self.user_claim).map(str::trim).filter(|user| !user.is_empty());
        let user = user.ok_or(InvalidToken("the token has no user claim"))?.to_owned();
        let lifetime = Duration::try_from_secs_f64((expires - now).max(0.0));
        Ok(ValidToken {
            user,
            lifetime: lifetime.map_err(|_| InvalidToken("the token's expiration time is out of range"))?,
        })
    }

    fn matches_audience(&self, audience: Option<&Value>) -> bool {
        let expected = |value: &Value| value.as_str().is_some_and(|name| self.audiences.iter().any(|own| own == name));
        match audience {
            Some(Value::Array(all)) => all.iter().any(expected),
            Some(one) => expected(one),
            None => false,
        }
    }
}

fn object(part: &str) -> Option<Map<String, Value>> {
    match serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()? {
        Value::Object(map) => Some(map),
        _ => None,
    }
}

/// Seconds since the Unix epoch. A claim of another type is an error, and does not count as absent.
fn time(claims: &Map<String, Value>, key: &str) -> Result<Option<f64>, InvalidToken> {
    let seconds = |value: &Value| value.as_f64().ok_or(InvalidToken("a time claim of the token is not a number"));
    claims.get(key).map(seconds).transpose()
}
