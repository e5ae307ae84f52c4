//! Calls the local manager on behalf of a `millrace` command.

use std::time::{Duration, UNIX_EPOCH};

use millrace_security::sasl::Secret;
use millrace_security::sigv4::{self, AwsCredentials};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
pub use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::Value;

use crate::data_dir::{DataDir, Lock, first_key, parse_keys};
use crate::error::{Context, Error, Result};
use crate::http;

const TIMEOUT: Duration = Duration::from_secs(60);
const REGION: &str = "us-east-1";

pub struct Client {
    address: String,
    /// What requests are signed for.
    host: String,
    credentials: AwsCredentials,
    http: reqwest::Client,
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
        Ok(Client { address, host, credentials, http: http::client(TIMEOUT)?, _lock: lock })
    }

    /// Calls a REST API. `service` is its signing name. [`encode`] the variable parts of `path`.
    pub async fn rest(&self, service: &str, method: Method, path: &str, body: &Value) -> Result<Value> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        self.send(service, (method, path), headers, body).await
    }

    /// Sends a signed request with any headers, such as the `X-Amz-Target` of a JSON 1.1 API.
    pub async fn send(
        &self,
        service: &str,
        (method, path): (Method, &str),
        mut headers: HeaderMap,
        body: &Value,
    ) -> Result<Value> {
        let url = format!("http://{}{path}", self.address);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let uri = format!("http://{}{path}", self.host).parse().context("invalid path")?;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let signed = sigv4::sign((&self.credentials, service), (&method, &uri), &mut headers, body.as_bytes(), now);
        signed.context("invalid access key")?;

        let lost = format!("no response from the manager at {}", self.address);
        let response = self.http.request(method, url).headers(headers).body(body).send().await;
        let response = response.map_err(reqwest::Error::without_url).context(&lost)?;
        let status = response.status().as_u16();
        let output: Value = serde_json::from_slice(&response.bytes().await.context(&lost)?).context(&lost)?;
        let message = output["message"].as_str().unwrap_or_default().to_owned();

        match status {
            200..300 => Ok(output),
            400 => Err(Error::Invalid(message)),
            404 => Err(Error::NotFound(message)),
            409 => Err(Error::Conflict(message)),
            _ => Err(Error::Failed(message)),
        }
    }
}

/// Percent-encodes a path segment or a query value.
pub fn encode(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
