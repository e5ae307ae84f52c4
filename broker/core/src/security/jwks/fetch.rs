//! Downloads a JWK Set. Time, response size and redirects are all limited.

use std::sync::Arc;

use millrace_client::CallError;
use millrace_config::JwksServer;
use millrace_http_client::{direct, no_tls, root_cause};
use millrace_security::tls::client_config;
use reqwest::header::ACCEPT;
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Client, StatusCode};
use tokio::task::spawn_blocking;

/// Same limit as in Kafka.
const MAX_RESPONSE_BYTES: usize = 512 * 1024;
const MAX_REDIRECTS: usize = 5;
/// The listener's own `ssl.*` configs apply only to its clients, so TLS errors say where these belong.
const TLS_HINT: &str = "(ssl.truststore.location and other ssl settings for this server are options of the login module in sasl.jaas.config)";

/// Returns the response body.
///
/// # Errors
/// Never [`CallError::Indeterminate`], because the request changes nothing.
pub async fn fetch(server: &JwksServer) -> Result<String, CallError> {
    let failed = |error: reqwest::Error| CallError::Unavailable(describe(server, &error));
    let request = client(server).await?.get(server.url.to_string()).header(ACCEPT, "application/json");
    let mut response = request.send().await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        let why = format!("the server returned {}", response.status());
        return Err(match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => CallError::Denied(why),
            _ => CallError::Unavailable(why),
        });
    }

    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(CallError::Unavailable(format!("the response is longer than {MAX_RESPONSE_BYTES} bytes")));
        }
        body.extend(chunk);
    }
    String::from_utf8(body).map_err(|_| CallError::Unavailable("the response is not valid UTF-8".to_owned()))
}

/// Builds a client for each download, because certificate files can change at runtime.
async fn client(server: &JwksServer) -> Result<Client, CallError> {
    let tls = if is_https(server) {
        let settings = server.tls.clone();
        let loaded = spawn_blocking(move || client_config(&settings))
            .await
            .map_err(|error| CallError::Unavailable(error.to_string()))?;
        Arc::unwrap_or_clone(loaded.map_err(|error| CallError::Denied(format!("{error} {TLS_HINT}")))?)
    } else {
        no_tls()
    };

    direct(tls)
        .redirect(Policy::custom(redirect))
        .connect_timeout(server.connect_timeout)
        .read_timeout(server.read_timeout)
        .timeout(server.connect_timeout + server.read_timeout)
        .build()
        .map_err(|error| CallError::Unavailable(describe(server, &error)))
}

fn is_https(server: &JwksServer) -> bool {
    server.url.scheme_str() == Some("https")
}

/// As in Java, a redirect must keep the scheme, so HTTPS cannot be downgraded.
fn redirect(attempt: Attempt<'_>) -> Action {
    if attempt.previous().len() > MAX_REDIRECTS {
        attempt.error("too many redirects")
    } else if attempt.previous().iter().any(|from| from.scheme() != attempt.url().scheme()) {
        let refusal = format!("cannot follow the redirect to {}; configure that URL directly", attempt.url());
        attempt.error(refusal)
    } else {
        attempt.follow()
    }
}

fn describe(server: &JwksServer, error: &reqwest::Error) -> String {
    let cause = root_cause(error);
    match (error.is_connect(), error.is_timeout()) {
        (true, true) => format!("connection timed out after {:?}", server.connect_timeout),
        (false, true) => format!("response timed out after {:?}", server.read_timeout),
        (true, false) if is_https(server) => format!("{cause} {TLS_HINT}"),
        _ => cause,
    }
}
