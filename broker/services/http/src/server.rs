//! HTTP/1.1, HTTP/2 without an upgrade, and TLS, on one port. The first bytes of a connection select the transport.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, Version};
use http_body_util::BodyExt;
use hyper::body::Incoming;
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

use crate::connections::{Connections, OpenConnection};
use crate::paced_body::{PacedBody, ResponseBody};
use crate::peer::{Pace, Peer};
use crate::slots::{Slot, Slots};

/// How much of a request's body can arrive before its handler reads.
pub const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const MAX_STREAMS_PER_CONNECTION: u32 = 256;
const MAX_HEADER_BYTES: u32 = 64 << 10;
/// For each direction of a connection.
const HTTP1_BUFFER_BYTES: usize = 128 << 10;
/// Applies to the first byte, to the TLS handshake and to the first request's headers.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection without a new request or response data for this long is closed. It is longer than a subscription
/// and than a CPU profile.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6 * 60);
/// How long requests in flight may take once their connection is closing.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff after a failed `accept`, most likely from a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(500);
/// Content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 22;

/// Returns the current certificate and settings.
pub type TlsSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// Returns how many connections an address may have.
pub type AddressLimit = Arc<dyn Fn(IpAddr) -> usize + Send + Sync>;

pub type Handler = Arc<dyn Fn(Request<Incoming>, Peer) -> BoxFuture<'static, Response<ResponseBody>> + Send + Sync>;

#[derive(Clone)]
pub struct Options {
    pub tls: Option<TlsSource>,
    /// The handler must then bound the requests in flight itself.
    pub http2: bool,
    /// A further connection replaces an inactive one, or waits.
    pub max_connections: usize,
    /// Further connections of that address are closed.
    pub max_per_address: AddressLimit,
}

struct Server {
    handler: Handler,
    options: Options,
    stop: CancellationToken,
    log_limit: LogRateLimit,
}

/// Binds `host:port`. An empty host means all interfaces.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    let Some(port) = address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok()) else {
        return TcpListener::bind(address).await;
    };

    match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        // A machine may lack IPv6.
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
        }
        bound => bound,
    }
}

/// Serves until `stop` is cancelled, and then completes the requests in flight.
pub fn serve(
    listener: TcpListener,
    handler: Handler,
    options: Options,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_connections(listener, handler, options, stop))
}

async fn accept_connections(listener: TcpListener, handler: Handler, options: Options, stop: CancellationToken) {
    let mut open = Connections::new(options.max_connections);
    // Includes the connections that are closing.
    let max_connections = options.max_connections + options.max_connections.div_ceil(4);
    let server = Arc::new(Server { handler, options, stop, log_limit: LogRateLimit::new() });
    let slots = Slots::new(max_connections);
    let mut connections = JoinSet::new();

    loop {
        let accepted = tokio::select! {
            () = server.stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < max_connections => accepted,
        };
        let Ok((stream, address)) = accepted else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };

        let peer = address.ip().to_canonical();
        let limit = (server.options.max_per_address)(peer);
        if let Some(slot) = slots.try_take(peer, limit) {
            let Some(added) = server.stop.run_until_cancelled(open.add(peer)).await else { break };
            connections.spawn(server.clone().connection(stream, address, added, slot));
        } else if server.log_limit.allows() {
            tracing::info!(%peer, limit, "closed an HTTP connection: its address has too many");
        }
    }

    drop(listener);
    let _ = timeout(CLOSE_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
}

impl Server {
    async fn connection(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        open: Arc<OpenConnection>,
        _slot: Slot<IpAddr>,
    ) {
        // A failure only costs latency.
        let _ = stream.set_nodelay(true);

        let local_port = stream.local_addr().ok().map(|local| local.port());
        let peer = |is_tls| Peer { local_port, ..Peer::new(address, is_tls) };

        let mut first = [0];
        let Some(Ok(1)) = start_step(&open, stream.peek(&mut first)).await else { return };
        if first != [TLS_HANDSHAKE] {
            return self.http(stream, peer(false), open).await;
        }

        let why = match &self.options.tls {
            None => "no certificate is configured for this port; configure one, or use an http:// endpoint".to_owned(),
            Some(tls) => match start_step(&open, self.acceptor(tls).accept(stream)).await {
                Some(Ok(stream)) => return self.http(stream, peer(true), open).await,
                Some(Err(error)) => millrace_client::tls::explain(&error),
                None => "timed out".to_owned(),
            },
        };
        if self.log_limit.allows() {
            tracing::info!(peer = %address.ip(), why, "a TLS handshake with an HTTP client failed");
        }
    }

    fn acceptor(&self, tls: &TlsSource) -> TlsAcceptor {
        let mut config = ServerConfig::clone(&tls());
        if self.options.http2 {
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        TlsAcceptor::from(Arc::new(config))
    }

    fn builder(&self) -> Builder<TokioExecutor> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder.http1().max_buf_size(HTTP1_BUFFER_BYTES);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_STREAMS_PER_CONNECTION)
            .max_header_list_size(MAX_HEADER_BYTES)
            // A request that waits for memory does not read. It must not use up the window of those that have memory.
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(MAX_STREAMS_PER_CONNECTION * STREAM_WINDOW_BYTES);

        if self.options.http2 { builder } else { builder.http1_only() }
    }

    async fn http(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: Peer,
        open: Arc<OpenConnection>,
    ) {
        let state = &open.state;
        let service = service_fn(|request| {
            let in_flight = open.begin_request();
            let response = respond(self.handler.clone(), request, Peer { pace: Pace::new(state.clone()), ..peer });
            async move {
                let watch = |body: PacedBody| body.inspect_frame(move |_| in_flight.record_use());
                Ok::<_, Infallible>(response.await.map(watch))
            }
        });
        let idle = async {
            sleep(START_TIMEOUT).await;
            while let Some(left) = open.last_use().and_then(|used| IDLE_TIMEOUT.checked_sub(used.elapsed())) {
                sleep(left).await;
            }
        };

        let builder = self.builder();
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            _ = connection.as_mut() => return,
            () = state.abort.cancelled() => {
                if self.log_limit.allows() {
                    tracing::info!(peer = %peer.address, "closed a slow HTTP connection: other requests need its memory");
                }
                return;
            }
            () = state.close.cancelled() => {}
            () = idle => {}
            () = self.stop.cancelled() => {}
        }

        connection.as_mut().graceful_shutdown();
        let _ = timeout(CLOSE_TIMEOUT, connection).await;
    }
}

/// `None` after [`START_TIMEOUT`], or once the connection must close.
async fn start_step<T>(open: &OpenConnection, step: impl Future<Output = T>) -> Option<T> {
    open.state.close.run_until_cancelled(timeout(START_TIMEOUT, step)).await?.ok()
}

async fn respond(handler: Handler, request: Request<Incoming>, peer: Peer) -> Response<PacedBody> {
    let pace = peer.pace.clone();
    let is_http1 = request.version() < Version::HTTP_2;

    let mut response = handler(request, peer).await;
    if is_http1 && pace.connection.close.is_cancelled() {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(|body| PacedBody::new(body, pace))
}
