//! Binds listeners, accepts connections and shuts them down gracefully.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use millrace_security::audit::{self, Entry, Event};
use millrace_security::sasl::{SaslConfig, Session};
use millrace_security::{LogRateLimit, Principal};
use millrace_tasks::critical;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::close_reason::CloseReason;
use crate::connection::Connection;
use crate::connection_limits::{ConnLimits, ConnectionLimiter, Slot};
use crate::connection_state::Conn;
use crate::options::{INTER_BROKER_RESERVE, NetOptions};
use crate::request_memory::RequestMemory;
use crate::service::Service;
use crate::shared::Shared;
use crate::stats::NetStats;
use crate::tls::ListenerTls;
use crate::tls::handshake::{HandshakeError, Handshakes};

/// Backoff after a failed accept, which usually means that file descriptors ran out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Idle time before the kernel sends TCP keepalive probes.
const KEEPALIVE: Duration = Duration::from_secs(120);
/// A send buffer that grows holds this much besides the bytes in flight. More would escape the response memory, make a
/// slow reader look stalled, and slow down large fetches.
const KERNEL_UNSENT_BYTES: u32 = 64 << 10;

/// Connections that are still open after this time are abandoned.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(1800);

/// One entry of `listeners`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerSpec {
    /// For example `PLAINTEXT`.
    pub name: String,
    /// Empty binds all interfaces.
    pub host: String,
    /// 0 binds an ephemeral port.
    pub port: u16,
}

#[derive(Debug, Error)]
pub enum BindError {
    #[error("listener {listener}: cannot resolve {host}: {source}")]
    Resolve { listener: String, host: String, source: io::Error },
    #[error("listener {listener}: {addr} is in use by another process")]
    InUse { listener: String, addr: SocketAddr },
    #[error("listener {listener}: cannot listen on {addr}: {source}")]
    Refused { listener: String, addr: SocketAddr, source: io::Error },
}

/// A listener that is bound but not accepting yet.
#[derive(Debug)]
pub struct BoundListener {
    name: Arc<str>,
    sockets: Vec<TcpListener>,
    port: u16,
    tls: Option<Arc<ListenerTls>>,
}

impl BoundListener {
    /// Binds every address that the host resolves to. With port 0, the first address picks the port for all of them.
    pub async fn bind(spec: &ListenerSpec, options: &NetOptions) -> Result<Self, BindError> {
        let addrs = resolve(spec).await?;
        let mut bound = Self { name: spec.name.as_str().into(), sockets: Vec::new(), port: spec.port, tls: None };
        let mut first_failure = None;
        for mut addr in addrs {
            addr.set_port(bound.port);
            match listen(addr, options) {
                Ok(socket) => {
                    bound.port = socket.local_addr().map_or(bound.port, |a| a.port());
                    bound.sockets.push(socket);
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    return Err(BindError::InUse { listener: spec.name.clone(), addr });
                }
                // The machine may lack IPv6, or one of the resolved addresses.
                Err(source) => {
                    first_failure.get_or_insert(BindError::Refused { listener: spec.name.clone(), addr, source });
                }
            }
        }

        match first_failure {
            Some(failure) if bound.sockets.is_empty() => Err(failure),
            _ => Ok(bound),
        }
    }

    /// Requires TLS if `tls` is set.
    #[must_use]
    pub fn with_tls(self, tls: Option<Arc<ListenerTls>>) -> Self {
        Self { tls, ..self }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn local_addrs(&self) -> Vec<SocketAddr> {
        self.sockets.iter().filter_map(|socket| socket.local_addr().ok()).collect()
    }
}

async fn resolve(spec: &ListenerSpec) -> Result<Vec<SocketAddr>, BindError> {
    if spec.host.is_empty() {
        return Ok(vec![SocketAddr::from(([0u16; 8], spec.port)), SocketAddr::from(([0u8; 4], spec.port))]);
    }

    let host = spec.host.trim_start_matches('[').trim_end_matches(']');
    let failed = |source| BindError::Resolve { listener: spec.name.clone(), host: spec.host.clone(), source };
    let mut addrs: Vec<SocketAddr> = tokio::net::lookup_host((host, spec.port)).await.map_err(failed)?.collect();
    addrs.sort_by_key(|addr| (addr.is_ipv6(), *addr));
    addrs.dedup();
    if addrs.is_empty() {
        return Err(failed(io::ErrorKind::NotFound.into()));
    }
    Ok(addrs)
}

fn listen(addr: SocketAddr, options: &NetOptions) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;

    // Set before `listen`, so that accepted sockets advertise the right TCP window.
    if let Some(bytes) = options.receive_buffer {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.bind(&addr.into())?;
    socket.listen(i32::try_from(options.backlog).unwrap_or(i32::MAX))?;
    TcpListener::from_std(socket.into())
}

/// A connection that another component accepted, after its TLS handshake.
#[derive(Debug)]
pub struct Adopted {
    pub listener: Arc<str>,
    pub local_addr: SocketAddr,
    pub peer_addr: SocketAddr,
    /// Maps the certificate to a principal. `None` on a listener without TLS.
    pub tls: Option<Arc<ListenerTls>>,
    /// The verified client certificate.
    pub certificate: Option<CertificateDer<'static>>,
}

/// No configured listener can have this name.
const IN_PROCESS_LISTENER: &str = "in-process";
/// The most that an in-process connection buffers in each direction.
const IN_PROCESS_BUFFER_BYTES: usize = 128 << 10;

/// The running network layer.
pub struct Server<S> {
    inner: Arc<Inner<S>>,
    tasks: TaskTracker,
}

struct Inner<S> {
    shared: Arc<Shared<S>>,
    options: NetOptions,
    limiter: Arc<ConnectionLimiter>,
    /// Every listener has one, so that a limit that is set later counts the open connections.
    listener_limiters: BTreeMap<Arc<str>, Arc<ConnectionLimiter>>,
    sasl_listeners: BTreeMap<String, Arc<ArcSwap<SaslConfig>>>,
    handshakes: Handshakes,
    next_id: AtomicU64,
    log_limit: LogRateLimit,
}

impl<S: Service> Server<S> {
    /// Starts accepting on all listeners.
    pub fn start(listeners: Vec<BoundListener>, options: NetOptions, service: Arc<S>) -> Self {
        let listener_limiters = listeners.iter().map(|BoundListener { name, .. }| {
            (name.clone(), ConnectionLimiter::new(options.listener_limits.get(&**name).cloned().unwrap_or_default()))
        });
        let sasl_listeners =
            options.sasl_listeners.iter().map(|(name, sasl)| (name.clone(), Arc::new(ArcSwap::new(sasl.clone()))));

        let inner = Arc::new(Inner {
            shared: Arc::new(Shared {
                service,
                memory: RequestMemory::new(options.request_memory, options.max_request_bytes),
                max_request_bytes: options.max_request_bytes,
                max_login_bytes: options.max_unauthenticated_bytes,
                stats: Arc::new(NetStats::new(listeners.iter().map(|listener| listener.name.clone()))),
                times: options.timeouts,
                stopping: AtomicBool::new(false),
                shutdown: CancellationToken::new(),
            }),
            limiter: ConnectionLimiter::new(options.limits.clone()),
            listener_limiters: listener_limiters.collect(),
            sasl_listeners: sasl_listeners.collect(),
            handshakes: Handshakes::default(),
            options,
            next_id: AtomicU64::new(1),
            log_limit: LogRateLimit::new(),
        });

        let tasks = TaskTracker::new();
        for BoundListener { name, sockets, tls, .. } in listeners {
            let listener_limiter = inner.listener_limiters[&name].clone();
            let is_inter_broker = inner.options.inter_broker_listener.as_deref() == Some(&*name);
            let reserve = if is_inter_broker { INTER_BROKER_RESERVE } else { 0 };
            for socket in sockets {
                let listener = name.clone();
                let listener_limiter = listener_limiter.clone();
                let tls = tls.clone();
                let acceptor = Acceptor { listener, socket, listener_limiter, reserve, tls };
                tasks.spawn(critical("kafka-listener", accept_loop(inner.clone(), tasks.clone(), acceptor)));
            }
        }

        Self { inner, tasks }
    }

    /// Opens a connection for a client in this process. It has the broker's own rights, and no limit counts it.
    pub fn connect_in_process(&self) -> DuplexStream {
        let (client, server) = tokio::io::duplex(IN_PROCESS_BUFFER_BYTES);
        let inner = self.inner.clone();
        let id = inner.next_id.fetch_add(1, Ordering::Relaxed);
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let conn = inner.conn(id, IN_PROCESS_LISTENER.into(), address, address, Principal::in_process());
        self.tasks.spawn(async move { inner.run(&mut inner.connection(server, conn)).await });
        client
    }

    /// Waits for a connection slot, and serves the connection like one of this server's listeners. Returns its state
    /// unless it is refused.
    pub async fn adopt(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        adopted: Adopted,
    ) -> Option<Arc<Conn>> {
        let Adopted { listener, local_addr, peer_addr, tls, certificate } = adopted;
        let inner = self.inner.clone();
        let chain = certificate.as_ref().map(std::slice::from_ref);
        let principal = match tls.map(|tls| tls.context().principal(chain)).transpose() {
            Ok(principal) => principal.unwrap_or_else(Principal::anonymous),
            Err(why) => {
                inner.log_handshake(&listener, peer_addr, &HandshakeError::NoPrincipal(why.to_string()));
                return None;
            }
        };

        let slot = inner.limiter.acquire(0).await;
        let Some(ip_slot) = inner.limiter.acquire_ip(peer_addr.ip()) else {
            inner.log_refused(peer_addr, "too many connections from this address");
            return None;
        };

        let id = inner.next_id.fetch_add(1, Ordering::Relaxed);
        let conn = inner.conn(id, listener, local_addr, peer_addr, principal).with_certificate(certificate);
        let mut connection = inner.connection(io, conn);
        let state = connection.conn().clone();
        self.tasks.spawn(async move {
            inner.run(&mut connection).await;
            connection.send_close_notify().await;
            drop((slot, ip_slot));
        });
        Some(state)
    }

    /// Replaces the connection limits. Existing connections stay open.
    pub fn set_limits(&self, limits: ConnLimits) {
        self.inner.limiter.set(limits);
    }

    /// Replaces the listeners' own limits. A listener that is not named has none. Existing connections stay open.
    pub fn set_listener_limits(&self, limits: &BTreeMap<String, ConnLimits>) {
        for (name, limiter) in &self.inner.listener_limiters {
            limiter.set(limits.get(&**name).cloned().unwrap_or_default());
        }
    }

    /// Replaces the configuration of SASL listeners for later handshakes. Authenticated sessions continue.
    pub fn set_sasl(&self, configs: &BTreeMap<String, Arc<SaslConfig>>) {
        for (name, current) in &self.inner.sasl_listeners {
            if let Some(config) = configs.get(name) {
                current.store(config.clone());
            }
        }
    }

    /// Number of open connections.
    pub fn connections(&self) -> u64 {
        self.stats().open.load(Ordering::Relaxed)
    }

    pub fn stats(&self) -> &Arc<NetStats> {
        &self.inner.shared.stats
    }

    /// Approximate memory reserved for requests.
    pub fn request_bytes(&self) -> usize {
        self.inner.shared.memory.used()
    }

    /// Stops accepting, finishes the requests in flight and closes all connections, in less than two seconds.
    pub async fn shutdown(&self) {
        self.inner.shared.stopping.store(true, Ordering::Release);
        self.inner.shared.shutdown.cancel();
        self.tasks.close();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::info!(connections = self.connections(), "connections abandoned at shutdown");
        }
    }
}

/// One socket of a listener, with the listener's own limiter.
struct Acceptor {
    listener: Arc<str>,
    socket: TcpListener,
    listener_limiter: Arc<ConnectionLimiter>,
    /// Connections allowed above the broker's total limit.
    reserve: usize,
    tls: Option<Arc<ListenerTls>>,
}

async fn accept_loop<S: Service>(inner: Arc<Inner<S>>, tasks: TaskTracker, acceptor: Acceptor) {
    let stop = inner.shared.shutdown.clone();
    while let Some(accepted) = stop.run_until_cancelled(acceptor.accept(&inner.limiter)).await {
        match accepted {
            Ok((stream, peer, slots)) => {
                if let Err(wait) = inner.shared.service.admit(peer.ip()) {
                    inner.log_refused(peer, "too many new connections from this address");
                    let stop = stop.clone();
                    // Delay the close, or the client would reconnect immediately.
                    tasks.spawn(async move {
                        stop.run_until_cancelled(tokio::time::sleep(wait)).await;
                        drop((stream, slots));
                    });
                    continue;
                }

                let Some(ip_slot) = inner.limiter.acquire_ip(peer.ip()) else {
                    inner.log_refused(peer, "too many connections from this address");
                    continue;
                };

                let inner = inner.clone();
                let listener = acceptor.listener.clone();
                let tls = acceptor.tls.clone();
                // Taken here, because tasks start in any order and ids tell which of a follower's connections is newer.
                let id = inner.next_id.fetch_add(1, Ordering::Relaxed);

                tasks.spawn(async move {
                    match tls {
                        None => serve(&inner, id, listener, stream, peer).await,
                        // Boxed, so that plaintext connections do not pay for the size of this future.
                        Some(tls) => Box::pin(serve_tls(&inner, &tls, id, listener, stream, peer)).await,
                    }
                    drop((slots, ip_slot));
                });
            }
            Err(error) => {
                if inner.log_limit.allows() {
                    tracing::error!(%error, listener = &*acceptor.listener, "failed to accept a connection");
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

impl Acceptor {
    /// Accepts first and then waits for slots, so that an unused listener holds none.
    async fn accept(
        &self,
        broker_limiter: &Arc<ConnectionLimiter>,
    ) -> io::Result<(TcpStream, SocketAddr, (Slot, Slot))> {
        let (stream, peer) = self.socket.accept().await?;
        let listener_slot = self.listener_limiter.acquire(0).await;
        Ok((stream, peer, (listener_slot, broker_limiter.acquire(self.reserve).await)))
    }
}

async fn serve<S: Service>(inner: &Arc<Inner<S>>, id: u64, listener: Arc<str>, stream: TcpStream, peer: SocketAddr) {
    let Ok(local) = configure_socket(&stream, &inner.options) else {
        // The peer disconnected after the accept.
        return;
    };
    inner.run(&mut inner.connection(stream, inner.conn(id, listener, local, peer, Principal::anonymous()))).await;
}

async fn serve_tls<S: Service>(
    inner: &Arc<Inner<S>>,
    tls: &ListenerTls,
    id: u64,
    listener: Arc<str>,
    stream: TcpStream,
    peer: SocketAddr,
) {
    let Ok(local) = configure_socket(&stream, &inner.options) else {
        return;
    };

    // Boxed, so that the handshake's memory is freed when it completes.
    let handshake = Box::pin(inner.handshakes.accept(tls, stream));
    let Some(result) = inner.shared.shutdown.run_until_cancelled(handshake).await else { return };

    match result {
        Ok((stream, principal)) => {
            inner.shared.stats.handshakes.fetch_add(1, Ordering::Relaxed);
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
            let conn = inner.conn(id, listener, local, peer, principal).with_certificate(certificate);
            if let Some(name) = stream.get_ref().1.server_name() {
                conn.set_server_name(name);
            }
            let mut connection = inner.connection(stream, conn);
            inner.run(&mut connection).await;
            connection.send_close_notify().await;
        }
        Err(error) => inner.log_handshake(&listener, peer, &error),
    }
}

fn configure_socket(stream: &TcpStream, options: &NetOptions) -> io::Result<SocketAddr> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    match options.send_buffer {
        Some(bytes) => socket.set_send_buffer_size(bytes)?,
        None => socket.set_tcp_notsent_lowat(KERNEL_UNSENT_BYTES)?,
    }
    stream.local_addr()
}

impl<S: Service> Inner<S> {
    /// On a SASL listener, the connection starts unauthenticated even if it has a client certificate.
    fn conn(&self, id: u64, listener: Arc<str>, local: SocketAddr, peer: SocketAddr, principal: Principal) -> Conn {
        let sasl = self.sasl_listeners.get(&*listener).cloned();
        let conn = Conn::unauthenticated(id, listener, local, peer);
        match sasl {
            Some(sasl) => conn.with_sasl(Session::following(sasl)),
            None => {
                conn.set_principal(principal);
                conn
            }
        }
    }

    fn connection<IO: AsyncRead + AsyncWrite + Unpin>(&self, io: IO, conn: Conn) -> Connection<IO, S> {
        Connection::new(io, Arc::new(conn), self.shared.clone())
    }

    /// Serves a connection until it closes.
    async fn run<IO: AsyncRead + AsyncWrite + Unpin>(&self, connection: &mut Connection<IO, S>) {
        let id = connection.conn().id;
        let peer = connection.conn().peer_addr;
        let stats = &self.shared.stats;
        let listener = connection.conn().listener.clone();
        stats.count_open(&listener);
        tracing::trace!(conn = id, %peer, "connection accepted");
        let close_reason = connection.await;
        stats.count_close(&listener, &close_reason);
        self.log_close(id, peer, close_reason);
    }

    fn log_handshake(&self, listener: &str, peer: SocketAddr, error: &HandshakeError) {
        if matches!(error, HandshakeError::Failed(_) | HandshakeError::NoPrincipal(_)) {
            let failure = || Entry::new(Event::Authentication, "TlsHandshake", peer.ip(), audit::Outcome::Failure);
            audit::record(|| failure().on(format!("Listener:{listener}")).because(error.to_string()));
        }

        if let HandshakeError::Closed = error {
            return tracing::trace!(%peer, listener, %error, "connection closed");
        }
        self.shared.stats.handshakes_failed.fetch_add(1, Ordering::Relaxed);
        if self.log_limit.allows() {
            tracing::info!(%peer, listener, reason = %error, "connection refused");
        }
    }

    fn log_refused(&self, peer: SocketAddr, reason: &str) {
        self.shared.stats.rejected_per_ip.fetch_add(1, Ordering::Relaxed);
        if self.log_limit.allows() {
            tracing::info!(%peer, reason, "connection refused");
        }
    }

    fn log_close(&self, conn: u64, peer: SocketAddr, close_reason: CloseReason) {
        match close_reason {
            CloseReason::Eof | CloseReason::Shutdown | CloseReason::Redirected => {
                tracing::trace!(conn, %peer, "connection closed")
            }
            CloseReason::Idle => tracing::debug!(conn, %peer, "connection closed: idle timeout"),
            CloseReason::Io(error) => tracing::debug!(conn, %peer, %error, "connection lost"),
            CloseReason::Refused(reason) => {
                if self.log_limit.allows() {
                    tracing::info!(conn, %peer, reason, "connection closed");
                }
            }
            CloseReason::Panic(reason) => {
                if self.log_limit.allows() {
                    tracing::error!(conn, %peer, reason, "connection closed");
                }
            }
        }
    }
}
