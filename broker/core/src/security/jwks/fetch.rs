//! Downloads a JWK Set, with one connection per GET. Time, response size and redirects are all limited.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use millrace_client::tls::secure;
use millrace_config::JwksServer;
use millrace_security::tls::client_config;
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_util::either::Either;

/// Same limit as in Kafka.
const MAX_RESPONSE_BYTES: usize = 512 * 1024;
const MAX_REDIRECTS: usize = 5;

type Stream = Either<TcpStream, TlsStream<TcpStream>>;

enum Response {
    Body(String),
    Redirect(String),
}

/// Returns the response body.
///
/// # Errors
/// The cause of the failure, for the log.
pub async fn fetch(server: &JwksServer) -> Result<String, String> {
    let tls = load_tls_config(server).await?;
    let mut url = server.url.clone();
    for _ in 0..=MAX_REDIRECTS {
        let connected = timeout(server.connect_timeout, connect(&url, tls.as_ref())).await;
        let stream = connected.map_err(|_| format!("connection timed out after {:?}", server.connect_timeout))??;
        let response = timeout(server.read_timeout, get(stream, &url)).await;
        match response.map_err(|_| format!("response timed out after {:?}", server.read_timeout))?? {
            Response::Body(text) => return Ok(text),
            Response::Redirect(to) => {
                url = resolve_redirect(&url, &to)
                    .ok_or_else(|| format!("cannot follow the redirect to {to}; configure that URL directly"))?;
            }
        }
    }
    Err("too many redirects".to_owned())
}

/// Reloads the configuration for each download, because certificate files can change at runtime.
async fn load_tls_config(server: &JwksServer) -> Result<Option<Arc<ClientConfig>>, String> {
    if !is_secure(&server.url) {
        return Ok(None);
    }
    let settings = server.tls.clone();
    let loaded = spawn_blocking(move || client_config(&settings)).await.map_err(|error| error.to_string())?;
    loaded.map(Some).map_err(|error| with_config_hint(&error))
}

fn is_secure(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

async fn connect(url: &Uri, tls: Option<&Arc<ClientConfig>>) -> Result<Stream, String> {
    let host = url.host().unwrap_or_default();
    let port = url.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((bare, port)).await.map_err(|error| error.to_string())?;
    Ok(match tls {
        None => Either::Left(stream),
        Some(tls) => Either::Right(secure(tls, host, stream).await.map_err(|error| with_config_hint(&error))?),
    })
}

/// The listener's own `ssl.*` configs apply only to its clients, so the error says where these belong.
fn with_config_hint(error: &dyn std::fmt::Display) -> String {
    format!("{error} (ssl settings for this server are options of the login module in sasl.jaas.config)")
}

async fn get(stream: Stream, url: &Uri) -> Result<Response, String> {
    let http_error = |error: hyper::Error| format!("HTTP request failed: {error}");
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(http_error)?;
    // Dropping the set on return aborts the connection task.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(ACCEPT, "application/json")
        .header(USER_AGENT, concat!("millrace/", env!("CARGO_PKG_VERSION")))
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(http_error)?;
    let (status, to) = (response.status(), response.headers().get(LOCATION));
    if let Some(to) = to.and_then(|to| to.to_str().ok()).filter(|_| status.is_redirection()) {
        return Ok(Response::Redirect(to.to_owned()));
    }
    if status != StatusCode::OK {
        return Err(format!("the server returned {status}"));
    }
    let body =
        Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await.map_err(|error| match error
            .is::<LengthLimitError>(
        ) {
            true => format!("the response is longer than {MAX_RESPONSE_BYTES} bytes"),
            false => format!("the response is incomplete: {error}"),
        })?;
    String::from_utf8(body.to_bytes().into())
        .map(Response::Body)
        .map_err(|_| "the response is not valid UTF-8".to_owned())
}

/// Resolves a redirect. As in Java, it must keep the scheme, so HTTPS cannot be downgraded.
fn resolve_redirect(from: &Uri, to: &str) -> Option<Uri> {
    if to.starts_with('/') && !to.starts_with("//") {
        let base = Uri::builder().scheme(from.scheme_str()?).authority(from.authority()?.as_str());
        return base.path_and_query(to).build().ok();
    }
    let to: Uri = to.parse().ok()?;
    (to.scheme() == from.scheme() && to.host().is_some()).then_some(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_must_keep_the_scheme() {
        let from: Uri = "https://idp:8443/a?b=c".parse().unwrap();
        let to = |to| resolve_redirect(&from, to).map(|url| url.to_string());
        assert_eq!(to("/keys?x=1").as_deref(), Some("https://idp:8443/keys?x=1"));
        assert_eq!(to("https://other/keys").as_deref(), Some("https://other/keys"));
        for rejected in ["http://idp/keys", "//other/keys", "keys", ""] {
            assert_eq!(to(rejected), None, "{rejected}");
        }
    }
}
