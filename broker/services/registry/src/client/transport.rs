//! Carries a call to a registry: over HTTP, or inside a broker.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use millrace_http_client::{direct, no_tls, root_cause, verifying_tls};
use millrace_metadata::config::hide_url_credentials;
use millrace_security::Secret;
use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::error::{Code, RegistryError, Result};
use crate::registry::{Call, Registry};
use crate::rights::Caller;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 128 << 20;

pub trait Transport: Send + Sync {
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Vec<u8>>>;
}

pub struct Local {
    pub registry: Arc<Registry>,
    pub caller: Caller,
}

impl Transport for Local {
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Vec<u8>>> {
        Box::pin(self.registry.call(self.caller.clone(), call))
    }
}

/// Where a registry is, and how to authenticate to it.
#[derive(Default)]
pub struct Endpoint {
    /// Separated by commas. One without a scheme is HTTP, and one may carry `user:password@`.
    pub urls: String,
    /// `user:password`.
    pub user_info: Option<Secret>,
    pub token: Option<Secret>,
    /// Without it, the system's CAs verify the server.
    pub truststore: Option<String>,
}

pub struct Http {
    client: reqwest::Client,
    /// Each without its credentials, and with the value of its `Authorization` header.
    servers: Vec<(Url, Option<Secret>)>,
}

fn basic(user_info: &[u8]) -> Secret {
    Secret::new(format!("Basic {}", STANDARD.encode(user_info)))
}

impl Http {
    pub fn new(endpoint: Endpoint) -> Result<Http> {
        let invalid = |why: String| RegistryError::new(Code::BAD_REQUEST, format!("schema.registry.url: {why}"));
        let token = endpoint.token.map(|token| Secret::new(format!("Bearer {}", token.expose())));
        let given = endpoint.user_info.map(|it| basic(it.expose().as_bytes())).or(token);

        let mut servers = Vec::new();
        for text in endpoint.urls.split(',').map(str::trim) {
            let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
            let url = Url::parse(&text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            let mut url = url.ok_or_else(|| invalid(format!("{} is not an HTTP URL", hide_url_credentials(&text))))?;

            let user_info = url.password().map(|password| format!("{}:{password}", url.username()));
            let own = user_info.map(|it| basic(&percent_decode_str(&it).collect::<Vec<u8>>()));
            let _ = url.set_password(None).and(url.set_username(""));
            servers.push((url, own.or_else(|| given.clone())));
        }

        let tls = if servers.iter().all(|(url, _)| url.scheme() == "http") {
            no_tls()
        } else {
            verifying_tls(endpoint.truststore.as_deref()).map_err(|error| invalid(error.to_string()))?
        };
        let client = direct(tls).connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).build();
        Ok(Http { client: client.map_err(|error| invalid(root_cause(&error)))?, servers })
    }

    /// Tries the next server after one that it cannot reach. A change that may have been sent is not repeated.
    async fn send_to_any(&self, call: Call) -> Result<Vec<u8>> {
        let mut failures = Vec::new();
        for (url, authorization) in &self.servers {
            let target = format!("{}{}", url.as_str().trim_end_matches('/'), call.target);
            let mut request = self.client.request(call.method.clone(), target).header(ACCEPT, MEDIA_TYPE);
            if let Some(authorization) = authorization {
                request = request.header(AUTHORIZATION, authorization.expose());
            }
            if !call.body.is_empty() {
                request = request.header(CONTENT_TYPE, MEDIA_TYPE).body(call.body.clone());
            }

            match async { receive(request.send().await?).await }.await {
                Ok(result) => return result,
                Err(error) if error.is_connect() || call.method.is_safe() => {
                    failures.push(format!("{url}: {}", root_cause(&error)))
                }
                Err(error) => {
                    let why = format!("{url}: {}; the change may have been applied", root_cause(&error));
                    return Err(RegistryError::new(Code::TIMEOUT, why));
                }
            }
        }
        Err(RegistryError::new(
            Code::UNREACHABLE,
            format!("cannot reach the schema registry at {}", failures.join(", ")),
        ))
    }
}

impl Transport for Http {
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Vec<u8>>> {
        Box::pin(self.send_to_any(call))
    }
}

async fn receive(mut response: reqwest::Response) -> reqwest::Result<Result<Vec<u8>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            let why = format!("the schema registry's response exceeds {MAX_RESPONSE_BYTES} bytes");
            return Ok(Err(RegistryError::new(Code::BODY_TOO_LARGE, why)));
        }
    }

    let status = response.status();
    if status.is_success() {
        return Ok(Ok(body));
    }
    let other =
        |_| RegistryError::new(Code(status.as_u16().into()), format!("{} responded with {status}", response.url()));
    Ok(Err(serde_json::from_slice(&body).unwrap_or_else(other)))
}
