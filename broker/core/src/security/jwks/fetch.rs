//! A JWK Set from a server: one GET on a connection of its own, with a limit for everything that the server decides.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use millrace_config::KeyServer;
use millrace_connect::secure;
use millrace_security::tls::client_config;
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_util::either::Either;

/// Longest answer, in bytes; Kafka's is the same.
const MAX_ANSWER_BYTES: usize = 512 * 1024;
/// How often a server may name another address.
const MAX_MOVES: usize = 5;

type Stream = Either<TcpStream, TlsStream<TcpStream>>;

enum Answer {
    Text(String),
    Moved(String),
}

/// Asks the server.
///
/// # Errors
/// Why there are no keys, for the log.
pub async fn fetch(server: &KeyServer) -> Result<String, String> {
    let tls = trust(server).await?;
    let mut url = server.url.clone();
    for _ in 0..=MAX_MOVES {
        let connected = timeout(server.connect, connect(&url, tls.as_ref())).await;
        let stream = connected.map_err(|_| format!("no connection within {:?}", server.connect))??;
        let answered = timeout(server.answer, ask(stream, &url)).await;
        match answered.map_err(|_| format!("no whole answer within {:?}", server.answer))?? {
            Answer::Text(text) => return Ok(text),
            Answer::Moved(to) => {
                url = moved(&url, &to).ok_or_else(|| format!("the server names another address, {to}; set that"))?;
            }
        }
    }
    Err("the server names one address after another".to_owned())
}

/// Read each time: files with certificates change while the broker runs.
async fn trust(server: &KeyServer) -> Result<Option<Arc<ClientConfig>>, String> {
    if !is_secure(&server.url) {
        return Ok(None);
    }
    let settings = server.tls.clone();
    let loaded = spawn_blocking(move || client_config(&settings)).await.map_err(|error| error.to_string())?;
    loaded.map(Some).map_err(|error| where_to_set(&error))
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
        Some(tls) => Either::Right(secure(tls, host, stream).await.map_err(|error| where_to_set(&error))?),
    })
}

/// The listener's own settings are for its clients.
fn where_to_set(error: &dyn std::fmt::Display) -> String {
    format!("{error} (ssl settings for this server are options of the login module in sasl.jaas.config)")
}

async fn ask(stream: Stream, url: &Uri) -> Result<Answer, String> {
    let said = |error: hyper::Error| format!("the server does not speak HTTP as it should: {error}");
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(said)?;
    // Ends with this function.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |place| place.as_str()))
        .header(ACCEPT, "application/json")
        .header(USER_AGENT, concat!("millrace/", env!("CARGO_PKG_VERSION")))
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let answer = sender.send_request(request).await.map_err(said)?;
    let (status, to) = (answer.status(), answer.headers().get(LOCATION));
    if let Some(to) = to.and_then(|to| to.to_str().ok()).filter(|_| status.is_redirection()) {
        return Ok(Answer::Moved(to.to_owned()));
    }
    if status != StatusCode::OK {
        return Err(format!("the server answers {status}"));
    }
    let body = Limited::new(answer.into_body(), MAX_ANSWER_BYTES).collect().await.map_err(|error| {
        match error.is::<LengthLimitError>() {
            true => format!("the answer is longer than {MAX_ANSWER_BYTES} bytes"),
            false => format!("the answer breaks off: {error}"),
        }
    })?;
    String::from_utf8(body.to_bytes().into()).map(Answer::Text).map_err(|_| "the answer is no text".to_owned())
}

/// The address that a server names, if it is as safe as the one before; so does Java.
fn moved(from: &Uri, to: &str) -> Option<Uri> {
    if to.starts_with('/') && !to.starts_with("//") {
        let place = Uri::builder().scheme(from.scheme_str()?).authority(from.authority()?.as_str());
        return place.path_and_query(to).build().ok();
    }
    let to: Uri = to.parse().ok()?;
    (to.scheme() == from.scheme() && to.host().is_some()).then_some(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_may_move_and_not_become_less_safe() {
        let from: Uri = "https://idp:8443/a?b=c".parse().unwrap();
        let to = |to| moved(&from, to).map(|url| url.to_string());
        assert_eq!(to("/keys?x=1").as_deref(), Some("https://idp:8443/keys?x=1"));
        assert_eq!(to("https://other/keys").as_deref(), Some("https://other/keys"));
        for refused in ["http://idp/keys", "//other/keys", "keys", ""] {
            assert_eq!(to(refused), None, "{refused}");
        }
    }
}
