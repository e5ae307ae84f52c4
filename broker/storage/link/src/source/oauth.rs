//! Obtains OAUTHBEARER tokens with the client credentials grant (RFC 6749, KIP-768).

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use millrace_client::{TokenError, TokenSource};
use millrace_http_client::{direct, no_tls, root_cause};
use millrace_security::sasl::{Credentials, Secret};
use millrace_security::tls::{TlsSettings, client_config};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use tokio::sync::Mutex;

const NO_TOKEN: &str = "no token from the OAuth endpoint";
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Connections that open together share a token. A later one gets its own, so that it has most of its lifetime.
const REUSE: Duration = Duration::from_secs(1);

pub(super) struct TokenEndpoint {
    http: reqwest::Client,
    url: Url,
    client: Credentials,
    form: String,
    last: Mutex<Option<(Instant, Secret)>>,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: Secret,
}

impl TokenEndpoint {
    /// `trusted` has CA certificates in PEM format, in place of the system's.
    pub fn new(
        url: &str,
        client: Credentials,
        scope: Option<&str>,
        trusted: Option<&str>,
    ) -> Result<TokenEndpoint, String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let value = |key: &str| match key {
            "ssl.truststore.certificates" => trusted.map(str::to_owned),
            "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
            _ => None,
        };
        let tls = match url.scheme() {
            "http" => no_tls(),
            "https" => Arc::unwrap_or_clone(client_config(&TlsSettings::read(&value)).map_err(|e| e.to_string())?),
            _ => return Err("it must begin with https: or http:".to_owned()),
        };
        let http = direct(tls).timeout(TIMEOUT).build().map_err(|error| root_cause(&error))?;

        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials");
        form.extend_pairs(scope.map(|scope| ("scope", scope)));

        Ok(TokenEndpoint { http, url, client, form: form.finish(), last: Mutex::new(None) })
    }

    /// An error never quotes the response, which may repeat the secret.
    async fn request(&self) -> Result<Secret, TokenError> {
        let request = self
            .http
            .post(self.url.clone())
            .basic_auth(&self.client.user, Some(self.client.password.expose()))
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(self.form.clone());

        let mut response = request.send().await.map_err(|error| unavailable(&root_cause(&error)))?;
        if !response.status().is_success() {
            return Err(status_error(response.status()));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| unavailable(&root_cause(&error)))? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(unavailable(&format!("its response exceeds {MAX_RESPONSE_BYTES} bytes")));
            }
            body.extend(chunk);
        }

        let parsed = serde_json::from_slice::<TokenResponse>(&body);
        parsed.map(|response| response.access_token).map_err(|_| unavailable("its response has no access_token"))
    }
}

impl TokenSource for TokenEndpoint {
    fn access_token(&self) -> BoxFuture<'_, Result<Secret, TokenError>> {
        Box::pin(async {
            let mut last = self.last.lock().await;
            if let Some((_, token)) = last.as_ref().filter(|(at, _)| at.elapsed() < REUSE) {
                return Ok(token.clone());
            }

            let token = self.request().await?;
            *last = Some((Instant::now(), token.clone()));
            Ok(token)
        })
    }
}

fn unavailable(why: &str) -> TokenError {
    TokenError::Unavailable(format!("{NO_TOKEN}: {why}"))
}

fn status_error(status: StatusCode) -> TokenError {
    match status {
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => TokenError::Denied(format!(
            "{NO_TOKEN}: it returned {status}; check the client id, the secret and the scope"
        )),
        _ => unavailable(&format!("it returned {status}")),
    }
}
