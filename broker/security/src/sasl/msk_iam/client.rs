//! The client side of IAM authentication.

use std::time::Duration;

use super::request::Request;
use crate::iam::Signer;
use crate::sasl::mechanism::Mechanism;
use crate::secret::Secret;
use crate::sigv4::{AwsCredentials, signature};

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
        let mut request = Request::unsigned(host, &self.key_id, &self.region, session, now)?;
        let key = Signer::new(self.secret.expose());
        request.signature = signature(&key, &request.scope(), &request.string_to_sign());
        Ok(Secret::new(if is_bearer { request.to_url() } else { request.to_json() }))
    }
}
