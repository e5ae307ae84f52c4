//! AWS_MSK_IAM (`software.amazon.msk:aws-msk-iam-auth`). The client signs a request with its secret access key (SigV4),
//! and the broker responds with a request id.
//!
//! ```text
//! client   {"version": "2020_10_22", "host": …, "x-amz-credential": "<key id>/<day>/<region>/kafka-cluster/aws4_request",
//!           "x-amz-date": …, "x-amz-expires": "900", "x-amz-signature": …, …}
//! broker   {"version": "2020_10_22", "request-id": …}
//! ```
//! Clients that lack this mechanism send the presigned URL as an OAUTHBEARER token (`aws-msk-iam-sasl-signer`).
//!
//! The request has no nonce and a timestamp in seconds, so a client that opens two connections at once sends it twice.
//! An intercepted request can therefore be replayed until it expires. For that reason its validity is capped, and the
//! mechanism belongs on TLS listeners, as in MSK.

mod client;
mod request;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use subtle::ConstantTimeEq;

use self::request::Request;
use super::step::{Failure, Step};
use crate::iam::{AccessKeys, AuthenticatedKey};
use crate::principal::Principal;
pub use crate::sigv4::AwsCredentials;
use crate::sigv4::signature;

/// The only message version.
const VERSION: &str = "2020_10_22";

/// The server side of one authentication.
pub struct IamServer {
    /// `None` after the single token.
    keys: Option<Arc<AccessKeys>>,
    /// Read when the token arrives, so that delaying the token does not extend its validity.
    clock: fn() -> Duration,
    id: String,
    /// Set on success.
    pub(super) key: Option<AuthenticatedKey>,
}

impl fmt::Debug for IamServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IamServer").finish_non_exhaustive()
    }
}

impl IamServer {
    /// `clock` returns the time since the Unix epoch. `id` is the request id for the response.
    pub fn new(keys: Arc<AccessKeys>, clock: fn() -> Duration, id: String) -> Self {
        Self { keys: Some(keys), clock, id, key: None }
    }

    pub(super) fn step(&mut self, token: &[u8]) -> Result<Step, Failure> {
        self.check(token, (self.clock)())
    }

    fn check(&mut self, token: &[u8], now: Duration) -> Result<Step, Failure> {
        let keys = self.keys.take().ok_or_else(|| Failure::hidden("unexpected token after the exchange ended"))?;
        let request = Request::read(token).map_err(Failure::hidden)?;
        let user = Principal::iam(self.key.insert(verify(&keys, &request, now)?).user());

        let response = serde_json::to_vec(&Response { request_id: &self.id, version: VERSION });
        let last = response.map_err(|_| Failure::hidden("failed to encode the response"))?;
        Ok(Step::Done { last, user, lifetime: None })
    }
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Response<'a> {
    request_id: &'a str,
    version: &'a str,
}

/// Verifies the signature. Checks that depend only on the request come first, so that their errors reveal nothing about
/// keys.
fn verify(keys: &Arc<AccessKeys>, request: &Request, now: Duration) -> Result<AuthenticatedKey, Failure> {
    let owner = || keys.claimed_user(&request.key_id).map(|user| Principal::iam(&*user));
    let failed = |failure: Failure| Err(failure.with_claim(&request.key_id, owner()));
    if !request.is_valid(now) {
        return failed(Failure::disclosed(
            "The signature has expired or is dated in the future; check the clocks of this client and of the broker",
        ));
    }
    if !keys.accepts_host(&request.host) {
        return failed(Failure::disclosed("The request is signed for a host that does not belong to this cluster"));
    }

    let (user, key) = keys.find(&request.key_id);
    let expected = signature(&key, &request.scope(), &request.string_to_sign());
    let valid = bool::from(expected.as_bytes().ct_eq(request.signature.as_bytes()));
    let Some(user) = user.filter(|_| valid) else {
        return failed(Failure::hidden("unknown access key id or wrong signature"));
    };
    if !keys.allows_connect(&user) {
        return failed(Failure::disclosed(
            "Access denied: the policy of this user does not allow kafka-cluster:Connect",
        ));
    }
    Ok(AuthenticatedKey::new(keys, &request.key_id, user, &key))
}

/// Verifies a presigned URL sent as an OAUTHBEARER token. Amazon's signer libraries create these for clients without
/// AWS_MSK_IAM.
pub(super) fn verify_bearer(
    keys: &Arc<AccessKeys>,
    token: &str,
    now: Duration,
) -> Result<AuthenticatedKey, &'static str> {
    verify(keys, &Request::read_url(token)?, now).map_err(|failure| failure.reason)
}
