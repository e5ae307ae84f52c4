//! HTTP/1.1, HTTP/2 without an upgrade, and TLS, on one port. The first bytes of a connection select the transport.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use millrace_security::LogRateLimit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

use crate::call::OverTls;
use crate::endpoint::Endpoint;

/// Further connections wait in the backlog.
const MAX_CONNECTIONS: usize = 4096;
const MAX_STREAMS_PER_CONNECTION: u32 = 256;
const MAX_HEADER_BYTES: u32 = 64 << 10;
/// For each direction of a connection.
const HTTP1_BUFFER_BYTES: usize = 128 << 10;
/// Applies to the first byte, to the TLS handshake and to the first request's headers.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection without a new request or response data for this long is closed. It is longer than a subscription.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6 * 60);
/// How long requests in flight may take once their connection is closing.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff after a failed `accept`, most likely from a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(500);
/// Content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 22;

/// Returns the current certificate and settings.
pub type TlsSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

struct Shared {
    endpoint: Arc<Endpoint>,
    tls: Option<TlsSource>,
    stop: CancellationToken,
    log_limit: LogRateLimit,
}

/// Serves until `stop` is cancelled, and then completes the requests in flight.
pub async fn serve(listener: TcpListener, endpoint: Arc<Endpoint>, tls: Option<TlsSource>, stop: CancellationToken) {
    let shared = Arc::new(Shared { endpoint, tls, stop, log_limit: LogRateLimit::new() });
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = shared.stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, peer)) => _ = connections.spawn(connection(shared.clone(), stream, peer.ip())),
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            },
        }
    }
    drop(listener);
    let _ = timeout(CLOSE_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
}

async fn connection(shared: Arc<Shared>, stream: TcpStream, peer: IpAddr) {
    // A failure only costs latency.
    let _ = stream.set_nodelay(true);
    let mut first = [0];
    let Ok(Ok(1)) = timeout(START_TIMEOUT, stream.peek(&mut first)).await else { return };
    if first != [TLS_HANDSHAKE] {
        return http(&shared, stream, peer, None).await;
    }
    let why = match &shared.tls {
        None => "no certificate is configured; set ssl.keystore.location, or use an http:// endpoint".to_owned(),
        Some(tls) => {
            let mut config = ServerConfig::clone(&tls());
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            match timeout(START_TIMEOUT, TlsAcceptor::from(Arc::new(config)).accept(stream)).await {
                Ok(Ok(stream)) => return http(&shared, stream, peer, Some(OverTls)).await,
                Ok(Err(error)) => millrace_client::tls::explain(&error),
                Err(_) => "timed out".to_owned(),
            }
        }
    };
    if shared.log_limit.allows() {
        tracing::info!(%peer, why, "a TLS handshake with an AWS client failed");
    }
}

async fn http(
    shared: &Shared,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: IpAddr,
    tls: Option<OverTls>,
) {
    let was_used = Arc::new(AtomicBool::new(false));
    let (endpoint, used) = (shared.endpoint.clone(), was_used.clone());
    let service = service_fn(move |mut request: http::Request<_>| {
        used.store(true, Ordering::Relaxed);
        if let Some(tls) = tls {
            request.extensions_mut().insert(tls);
        }
        let (endpoint, used) = (endpoint.clone(), used.clone());
        async move {
            let response = endpoint.handle(request, peer).await;
            Ok::<_, Infallible>(response.map(|body| body.inspect_frame(move |_| used.store(true, Ordering::Relaxed))))
        }
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(HTTP1_BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS_PER_CONNECTION)
        .max_header_list_size(MAX_HEADER_BYTES)
        // A request that waits for memory does not read. It must not use up the window of those that have memory.
        .initial_stream_window_size(256 << 10)
        .initial_connection_window_size(MAX_STREAMS_PER_CONNECTION * (256 << 10));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let idle = async {
        sleep(START_TIMEOUT).await;
        while was_used.swap(false, Ordering::Relaxed) {
            sleep(IDLE_TIMEOUT).await;
        }
    };
    tokio::select! {
        _ = connection.as_mut() => return,
        () = idle => {}
        () = shared.stop.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = timeout(CLOSE_TIMEOUT, connection).await;
}
