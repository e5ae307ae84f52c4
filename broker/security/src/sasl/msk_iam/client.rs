//! The client side of IAM authentication.

use std::time::Duration;

use ring::hmac;

use super::hex;
use super::request::Request;
use crate::iam::Signer;
use crate::sasl::mechanism::Mechanism;
use crate::secret::Secret;

/// An AWS access key, and the region to sign for.
#[derive(Debug, Clone)]
pub struct AwsCredentials {
    pub key_id: String,
    pub secret: Secret,
    pub session_token: Option<Secret>,
    pub region: String,
}

impl AwsCredentials {
    /// The token for one authentication at `host`, with AWS_MSK_IAM or OAUTHBEARER. `now` is the time since the Unix epoch.
    ///
    /// # Errors
    /// The host, key id or region cannot be part of a signed request.
    pub fn token(&self, mechanism: Mechanism, host: &str, now: Duration) -> Result<Secret, &'static str> {
        let is_bearer = mechanism == Mechanism::OauthBearer;
        // Amazon's signer libraries use this name, whichever broker they connect to.
        let host = if is_bearer { &format!("kafka.{}.amazonaws.com", self.region) } else { host };
        let session = self.session_token.as_ref().map(Secret::expose);
        let mut request = Request::unsigned(host, (&self.key_id, &self.region), session, now)?;
        let key = Signer::new(self.secret.expose()).derive(&request.scope());
        request.signature = hex(hmac::sign(&key, request.string_to_sign().as_bytes()).as_ref());
        Ok(Secret::new(if is_bearer { request.to_url() } else { request.to_json() }))
    }
}
