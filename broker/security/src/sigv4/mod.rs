//! AWS Signature Version 4 in the `Authorization` header of HTTP requests.

mod canonical;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use http::header::{AUTHORIZATION, HOST, InvalidHeaderValue};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Method, Uri};
use subtle::ConstantTimeEq;
use thiserror::Error;

pub(crate) use self::canonical::{
    ALGORITHM, DAY_LEN, TERMINATOR, encode, format_timestamp, parse_timestamp, signature, string_to_sign,
};
pub use self::canonical::{AwsCredentials, Request, hash};
use crate::iam::{AccessKeys, AuthenticatedKey, Signer};
use crate::principal::Principal;

const DATE: &str = "x-amz-date";
/// The most that a request's date may differ from the clock, as in AWS.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);

/// Why a request is not authenticated.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SignatureError {
    #[error("The request has no Authorization header; sign it with an access key.")]
    Missing,
    #[error("The Authorization header is not valid Signature Version 4: {0}.")]
    Malformed(&'static str),
    #[error("Signature expired: it is dated more than 15 minutes from the server's time {0}; check the clocks.")]
    Expired(String),
    #[error("The access key id is unknown or inactive.")]
    UnknownKey,
    #[error("The signature does not match the request; check the secret access key.")]
    Mismatch,
    #[error("The request is signed for another host; use a name that Hosts in the access key file allows.")]
    ForeignHost,
}

/// A parsed `Authorization` header. Nothing in it is trustworthy before [`Authorization::verify`] succeeds.
#[derive(Debug, Clone, Copy)]
pub struct Authorization<'a> {
    pub key_id: &'a str,
    pub region: &'a str,
    /// The signing name, such as `kinesis`.
    pub service: &'a str,
    day: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
}

impl<'a> Authorization<'a> {
    pub fn parse(headers: &'a HeaderMap) -> Result<Self, SignatureError> {
        use SignatureError::{Malformed, Missing};
        let text = headers.get(AUTHORIZATION).ok_or(Missing)?.to_str().unwrap_or_default();
        let fields = text.strip_prefix(ALGORITHM).ok_or(Malformed("the algorithm is not AWS4-HMAC-SHA256"))?;
        let field = |name| fields.split([',', ' ']).find_map(|field| field.strip_prefix(name));
        let credential: Vec<&str> = field("Credential=").unwrap_or_default().splitn(6, '/').collect();
        let [key_id, day, region, service, TERMINATOR] = credential[..] else {
            return Err(Malformed("Credential is not key/date/region/service/aws4_request"));
        };
        let signed_headers = field("SignedHeaders=").ok_or(Malformed("SignedHeaders is missing"))?;
        let signature = field("Signature=").ok_or(Malformed("Signature is missing"))?;
        Ok(Self { key_id, region, service, day, signed_headers, signature })
    }

    /// The checks that need no body, so that the caller can refuse a request before reading it. `now` is the time since
    /// the Unix epoch.
    pub fn precheck(&self, keys: &AccessKeys, headers: &HeaderMap, now: Duration) -> Result<(), SignatureError> {
        let date = date(headers);
        let signed_at = parse_timestamp(date).filter(|_| date.get(..DAY_LEN) == Some(self.day));
        let signed_at = signed_at.ok_or(SignatureError::Malformed("X-Amz-Date does not match Credential"))?;
        if signed_at.abs_diff(now) > MAX_CLOCK_SKEW {
            return Err(SignatureError::Expired(format_timestamp(now)));
        }

        // Otherwise an intercepted request could be replayed as another operation.
        let is_signed = |name: &str| self.signed_headers.split(';').any(|signed| signed == name);
        let selectors = ["x-amz-target", "x-amzn-stream-name", "x-amzn-stream-arn"];
        if !is_signed("host") || selectors.iter().any(|name| headers.contains_key(*name) && !is_signed(name)) {
            return Err(SignatureError::Malformed("Host and X-Amz-Target must be signed"));
        }
        // Ascending names cannot repeat, so the canonical request is no longer than the headers.
        if !self.signed_headers.split(';').is_sorted_by(|a, b| a < b) {
            return Err(SignatureError::Malformed("SignedHeaders is not sorted"));
        }
        keys.find(self.key_id).0.map(drop).ok_or(SignatureError::UnknownKey)
    }

    /// The key that the request names. Take it before [`Authorization::verify`], so that it cannot have a later secret.
    pub fn key(&self, keys: &Arc<AccessKeys>) -> Option<AuthenticatedKey> {
        let (user, signer) = keys.find(self.key_id);
        user.map(|user| AuthenticatedKey::new(keys, self.key_id, user, &signer))
    }

    /// Returns the user of the access key.
    pub fn verify(&self, keys: &AccessKeys, request: Request<'_>, now: Duration) -> Result<Principal, SignatureError> {
        self.precheck(keys, request.headers, now)?;
        let (user, signer) = keys.find(self.key_id);
        let scope = [self.day, self.region, self.service, TERMINATOR];
        let text = string_to_sign(date(request.headers), &scope, &request.canonical(self.signed_headers));
        let is_valid = bool::from(signature(&signer, &scope, &text).as_bytes().ct_eq(self.signature.as_bytes()));
        let user = user.filter(|_| is_valid).ok_or(SignatureError::Mismatch)?;

        let authority = match request.headers.get(HOST) {
            Some(host) => Authority::try_from(host.as_bytes()).ok(),
            None => request.uri.authority().cloned(),
        };
        if !keys.accepts_host(authority.as_ref().map_or("", Authority::host)) {
            return Err(SignatureError::ForeignHost);
        }
        Ok(Principal::iam(&*user))
    }
}

fn date(headers: &HeaderMap) -> &str {
    headers.get(DATE).and_then(|date| date.to_str().ok()).unwrap_or_default()
}

/// A request to sign. The signature is added to its headers.
pub struct Unsigned<'a> {
    pub method: &'a Method,
    pub uri: &'a Uri,
    pub headers: &'a mut HeaderMap,
    pub body: &'a [u8],
}

/// Signs a request and all its headers for the service with this signing name. `now` is the time since the Unix epoch.
///
/// # Errors
/// The credentials contain characters that a header cannot.
pub fn sign_request(
    request: Unsigned<'_>,
    credentials: &AwsCredentials,
    service: &str,
    now: Duration,
) -> Result<(), InvalidHeaderValue> {
    let Unsigned { method, uri, headers, body } = request;
    let date = format_timestamp(now);
    headers.remove(AUTHORIZATION);
    headers.insert(DATE, HeaderValue::from_str(&date)?);
    headers.insert(HOST, HeaderValue::from_str(uri.authority().map_or("", |authority| authority.as_str()))?);
    if let Some(token) = &credentials.session_token {
        headers.insert("x-amz-security-token", HeaderValue::from_str(token.expose())?);
    }

    let mut names: Vec<&str> = headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    let names = names.join(";");
    let scope = [date.get(..DAY_LEN).unwrap_or_default(), &credentials.region, service, TERMINATOR];
    let canonical = Request { method, uri, headers, payload_hash: &hash(body) }.canonical(&names);
    let signer = Signer::new(credentials.secret.expose());
    let signature = signature(&signer, &scope, &string_to_sign(&date, &scope, &canonical));
    let credential = format!("{}/{}", credentials.key_id, scope.join("/"));
    let value = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
    headers.insert(AUTHORIZATION, HeaderValue::from_str(&value)?);
    Ok(())
}

#[doc(hidden)]
pub use crate::compat::in_sigv4::*;
