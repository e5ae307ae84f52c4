//! Calls the local manager on behalf of a `millrace` command.

use std::time::Duration;

#[doc(hidden)]
pub use crate::compat::in_client::*;
use millrace_aws_client::{Error as CallError, Refusal, Request};
use millrace_security::sasl::Secret;
use millrace_security::sigv4::AwsCredentials;
pub use reqwest::Method;
use serde_json::Value;

use crate::data_dir::{DataDir, Lock, first_key, parse_keys};
use crate::error::{Context, Error, Result};
use crate::http;

const TIMEOUT: Duration = Duration::from_secs(60);
const REGION: &str = "us-east-1";

pub struct Client {
    client: millrace_aws_client::Client,
    _lock: Lock,
}

impl Client {
    /// Uses the directory's manager, which it starts if necessary, and the first key of its key file.
    pub async fn connect(dir: &DataDir) -> Result<Client> {
        let (endpoint, lock) = dir.find_or_start_manager().await?;
        let (key_id, secret) = first_key(&endpoint.keys)?;
        let credentials =
            AwsCredentials { key_id, secret: Secret::new(secret), session_token: None, region: REGION.into() };
        let address = endpoint.address.to_string();
        // The manager keeps its previous keys while the file is invalid.
        let host =
            parse_keys(&endpoint.keys).ok().and_then(|keys| keys.example_host()).unwrap_or_else(|| address.clone());

        let url = format!("http://{address}").parse().context("invalid address of the manager")?;
        let client = millrace_aws_client::Client::new(http::client(TIMEOUT)?, url, Some(credentials));
        Ok(Client { client: client.with_signed_host(host), _lock: lock })
    }

    /// Returns the JSON of the response. A refusal becomes the error that the manager's handler returned.
    pub async fn send(&self, request: Request) -> Result<Value> {
        match self.client.output(request).await {
            Err(CallError::Refused(Refusal { status, message, .. })) => Err(match status.as_u16() {
                400 => Error::Invalid(message),
                404 => Error::NotFound(message),
                409 => Error::Conflict(message),
                _ => Error::Failed(message),
            }),
            Err(error @ CallError::InvalidCredentials) => Err(error).context("invalid access key"),
            Err(error @ CallError::InvalidUrl) => Err(error).context("invalid path"),
            output => output.context(format!("no response from the manager at {}", self.client.url().authority())),
        }
    }
}
