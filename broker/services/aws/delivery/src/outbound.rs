//! The HTTP client, TLS configuration and AWS credentials for all outgoing requests.

use std::time::Duration;

use bytes::Bytes;
use millrace_aws::Encoding;
use millrace_client::CallError;
use millrace_http_client::{Connector, direct, root_cause, system_tls};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsAuthorizer, AwsCredentialProvider};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio_rustls::rustls;

use crate::failure::Failure;
use crate::request_secrets::RequestSecrets;
use crate::settings::Settings;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For requests that set no timeout of their own: those for credentials.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
const MAX_IDLE_CONNECTIONS_PER_HOST: usize = 16;
/// What the objects and lists of a response may take when they are parsed. OpenSearch returns several for each record.
const MAX_STRUCTURE_BYTES: usize = 64 << 20;
/// How much of a response an error message quotes.
const QUOTED_BYTES: usize = 400;
/// What AWS's signatures require to be escaped in a part of a path.
pub const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Who chose a URL.
#[derive(Debug, Clone, Copy)]
pub enum Trust {
    /// The configuration of a delivery stream. The allow-list applies, and the broker's credentials are not used.
    User,
    /// A broker setting. Requests are signed for this AWS service, unless the URL has a user and password.
    Operator(&'static str),
}

pub struct Request {
    /// The first part of error codes, such as `Splunk`.
    pub service: &'static str,
    pub url: Url,
    pub trust: Trust,
    pub headers: HeaderMap,
    pub body: Bytes,
    pub timeout: Duration,
    pub max_response_bytes: usize,
}

pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
    secrets: RequestSecrets,
}

impl Response {
    /// The default unless the body is a JSON object of this type.
    pub fn json<T: DeserializeOwned + Default>(&self) -> T {
        let object = serde_json::from_slice(&self.body).map(Value::Object);
        object.and_then(T::deserialize).unwrap_or_default()
    }

    /// The status and the start of the body, without the request's secrets. DescribeDeliveryStream returns it.
    pub fn summary(&self) -> String {
        format!("{}: {}", self.status, self.quote(&String::from_utf8_lossy(&self.body)))
    }

    /// The start of a text from the response, without the request's secrets.
    pub fn quote(&self, text: &str) -> String {
        let masked = self.secrets.mask(text);
        masked[..masked.floor_char_boundary(QUOTED_BYTES)].to_owned()
    }
}

pub struct Outbound {
    pub settings: Settings,
    pub tls: rustls::ClientConfig,
    connector: Connector,
    /// `None` sends requests unsigned.
    credentials: Option<AwsCredentialProvider>,
}

impl Outbound {
    /// Reads the system's CA certificates and the `AWS_*` variables. It sends nothing.
    pub fn new(settings: Settings) -> Result<Outbound, String> {
        let tls = system_tls();

        let client = direct(tls.clone())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(DEFAULT_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS_PER_HOST)
            .build()
            .map_err(|error| root_cause(&error))?;

        let connector = Connector(client);
        let credentials = credentials(&settings, &connector)?;
        Ok(Outbound { settings, tls, connector, credentials })
    }

    pub async fn post(&self, request: Request) -> Result<Response, Failure> {
        self.send(Method::POST, request).await
    }

    /// Sends a request and reads the response, whatever its status.
    pub async fn send(&self, method: Method, request: Request) -> Result<Response, Failure> {
        let Request { service, url, trust, mut headers, body, timeout, max_response_bytes } = request;
        let failure = |kind: &str, message: String| Failure::new(format!("{service}.{kind}"), message);
        match trust {
            Trust::User => self.settings.allowed_destinations.check(&url).map_err(|why| failure("NotAllowed", why))?,
            Trust::Operator(name) if url.username().is_empty() => {
                let signed = self.sign(name, &method, &url, headers, &body).await;
                headers = signed.map_err(|why| failure("AccessDenied", why.to_string()))?;
            }
            Trust::Operator(_) => {}
        }
        // The rest of the URL may hold secrets.
        let origin = url.origin().ascii_serialization();
        let failed = |error: reqwest::Error| {
            if error.is_timeout() && !error.is_connect() {
                failure("ResponseTimeout", format!("{origin} did not respond within {timeout:?}"))
            } else {
                failure("ConnectionFailed", format!("{origin}: {}", root_cause(&error.without_url())))
            }
        };
        let secrets = RequestSecrets::of(&url, &headers);
        let request = self.connector.0.request(method, url).headers(headers).body(body).timeout(timeout);
        let mut response = request.send().await.map_err(&failed)?;
        // The size of an error page says nothing about the records.
        let too_large = if response.status().is_success() { "ResponseTooLarge" } else { "InvalidResponse" };
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(&failed)? {
            if body.len() + chunk.len() > max_response_bytes {
                return Err(failure(too_large, format!("the response exceeds {max_response_bytes} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        if matches!(body.trim_ascii_start(), [b'{' | b'[', ..]) {
            let measured = Encoding::Json.structure_bytes(&body, MAX_STRUCTURE_BYTES);
            measured.map_err(|error| failure(too_large, error.message))?;
        }

        Ok(Response { status: response.status(), headers: std::mem::take(response.headers_mut()), body, secrets })
    }

    async fn sign(
        &self,
        service: &str,
        method: &Method,
        url: &Url,
        headers: HeaderMap,
        body: &Bytes,
    ) -> Result<HeaderMap, CallError> {
        let Some(provider) = &self.credentials else { return Ok(headers) };
        let credential = provider
            .get_credential()
            .await
            .map_err(|error| CallError::Unavailable(format!("no AWS credentials: {error}")))?;
        let mut request = http::Request::post(url.as_str())
            .body(body.clone().into())
            .map_err(|e| CallError::Denied(e.to_string()))?;
        *request.headers_mut() = headers;
        *request.method_mut() = method.clone();

        // TLS already protects an object, so hashing it would only cost time.
        let signs_payload = service != "s3" || url.scheme() != "https";
        let authorizer =
            AwsAuthorizer::new(&credential, service, &self.settings.region).with_sign_payload(signs_payload);
        authorizer.try_authorize(&mut request, None).map_err(|error| CallError::Denied(error.to_string()))?;
        Ok(request.into_parts().0.headers)
    }
}

/// Without keys, `object_store` asks the instance metadata service. Only the setting permits that.
fn credentials(settings: &Settings, connector: &Connector) -> Result<Option<AwsCredentialProvider>, String> {
    let environment = AmazonS3Builder::from_env();
    let has_keys = environment.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_some();
    if !has_keys && !settings.instance_credentials {
        return Ok(None);
    }
    let builder = environment.with_region(&settings.region).with_bucket_name("unused");
    let store = builder.with_http_connector(connector.clone()).build();
    Ok(Some(store.map_err(|error| format!("invalid AWS_* environment variables: {error}"))?.credentials().clone()))
}

/// Builds headers. The error names the header and not its value, which may be a secret.
pub fn headers(pairs: &[(&'static str, &str)]) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        let invalid = |_| format!("the value for the HTTP header {name} contains a control character");
        headers.insert(*name, HeaderValue::from_bytes(value.as_bytes()).map_err(invalid)?);
    }
    Ok(headers)
}
