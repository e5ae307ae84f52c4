//! Authenticates and authorizes each connection to the controller listener, before its first request.
//!
//! A certificate from the right CA is not enough, because clients have those too: it must be valid for the node's host.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{ApiError, Command, ErrorCode, NodeId};
use millrace_rpc::pb;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::transport::server::{Connected, Router, TcpIncoming};

use crate::transport::endpoints::NodeEndpoints;
use crate::transport::handshake::{Transport, read_message, write_message};
use crate::transport::peer_identity::{NodeIds, PeerIdentity};
use crate::transport::security::{NodeAuthorizer, NodeSasl, NodeTls, SaslStep};

/// Connections that may be in the handshake at once.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout once half of the handshake slots are taken, so that stalled connections cannot lock nodes out.
const BUSY_HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);
/// The first byte of a TLS handshake record.
const TLS_HANDSHAKE_RECORD: u8 = 22;
/// Rejected peers retry immediately, so each distinct warning is logged only once in this interval.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// Distinct warnings per interval.
const WARNINGS_MAX: usize = 64;

/// Serves until `stop` completes. With an authenticator, only authenticated nodes are served.
pub async fn serve_at(
    router: Router,
    (listener, authenticator): (TcpListener, Option<Arc<PeerAuthenticator>>),
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    match authenticator {
        Some(authenticator) => router.serve_with_incoming_shutdown(authenticator.incoming(listener), stop).await,
        None => {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            router.serve_with_incoming_shutdown(incoming, stop).await
        }
    }
}

/// What the listener requires.
pub struct Security {
    pub tls: Option<Arc<dyn NodeTls>>,
    pub sasl: Option<Arc<dyn NodeSasl>>,
    pub authorizer: Option<Arc<dyn NodeAuthorizer>>,
}

pub struct PeerAuthenticator {
    security: Security,
    endpoints: NodeEndpoints,
    handshakes_in_progress: AtomicUsize,
    warned: Mutex<BTreeMap<(IpAddr, String), Instant>>,
}

/// A connection whose peer passed authentication and authorization.
pub struct AuthenticatedStream {
    stream: Box<dyn Transport>,
    identity: PeerIdentity,
}

enum Rejection {
    /// The peer closed without sending anything, as a port check does.
    Closed,
    Denied(String),
}

impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Self {
        Rejection::Denied(error.to_string())
    }
}

impl PeerAuthenticator {
    pub fn new(security: Security, endpoints: NodeEndpoints) -> PeerAuthenticator {
        PeerAuthenticator { security, endpoints, handshakes_in_progress: AtomicUsize::new(0), warned: Mutex::default() }
    }

    /// Yields each connection as soon as it is authenticated.
    pub fn incoming(self: Arc<Self>, listener: TcpListener) -> impl Stream<Item = io::Result<AuthenticatedStream>> {
        let start_handshake = move |stream: io::Result<TcpStream>| {
            let authenticator = Arc::clone(&self);
            // One task per connection: a handshake costs about a millisecond of CPU.
            tokio::spawn(async move { authenticator.accept(stream?).await })
        };
        let handshakes = TcpIncoming::from(listener).map(start_handshake).buffer_unordered(HANDSHAKES_MAX);
        handshakes.filter_map(async |connection| connection.map_err(io::Error::other).flatten().transpose())
    }

    async fn accept(&self, stream: TcpStream) -> io::Result<Option<AuthenticatedStream>> {
        let address = stream.peer_addr()?.ip().to_canonical();
        let timed_out = |_| Rejection::Denied("the handshake timed out".to_owned());
        let has_slots = self.handshakes_in_progress.fetch_add(1, Ordering::Relaxed) < HANDSHAKES_MAX / 2;
        let timeout = if has_slots { HANDSHAKE_TIMEOUT } else { BUSY_HANDSHAKE_TIMEOUT };
        let result = tokio::time::timeout(timeout, self.handshake(stream, address)).await;
        self.handshakes_in_progress.fetch_sub(1, Ordering::Relaxed);
        match result.map_err(timed_out).flatten() {
            Ok(connection) => return Ok(Some(connection)),
            Err(Rejection::Closed) => {}
            Err(Rejection::Denied(why)) => {
                self.warn_once(address, format!("the controller listener rejected a connection: {why}"))
            }
        }
        Ok(None)
    }

    fn warn_once(&self, address: IpAddr, why: String) {
        let mut warned = self.warned.lock();
        warned.retain(|_, at| at.elapsed() < WARN_INTERVAL);
        if warned.len() < WARNINGS_MAX && !warned.contains_key(&(address, why.clone())) {
            tracing::warn!(%address, "{why}");
            warned.insert((address, why), Instant::now());
        }
    }

    async fn handshake(&self, stream: TcpStream, address: IpAddr) -> Result<AuthenticatedStream, Rejection> {
        stream.set_nodelay(true)?;
        let first = first_byte(&stream).await.ok_or(Rejection::Closed)?;
        let mut identity = PeerIdentity { nodes: NodeIds::Any, user: None, address, certificate: None };
        let explained = |error: io::Error| match &self.security.tls {
            Some(tls) => Rejection::Denied(tls.explain(&error)),
            None => Rejection::Denied(format!("{error}; give all nodes the same protocol for the controller listener")),
        };
        let mut stream: Box<dyn Transport> = match &self.security.tls {
            Some(tls) if first == TLS_HANDSHAKE_RECORD => {
                let stream = TlsAcceptor::from(tls.server()).accept(stream).await.map_err(explained)?;
                identity.certificate =
                    stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned().map(Arc::new);
                Box::new(stream)
            }
            Some(_) => {
                let why = "it does not speak TLS; if it is a node of this cluster, map its controller listener to SSL in listener.security.protocol.map";
                return Err(Rejection::Denied(why.to_owned()));
            }
            None if self.security.sasl.is_some() => Box::new(stream),
            None => {
                identity.nodes = self.admit_anonymous(&identity).await.map_err(Rejection::Denied)?;
                return Ok(AuthenticatedStream { stream: Box::new(stream), identity });
            }
        };
        let request: pb::HandshakeRequest = read_message(&mut stream).await.map_err(explained)?;
        identity.nodes = NodeIds::Declared(request.node_id);
        let authenticated = self.authenticate(&mut stream, &request, &mut identity).await;
        let response = match authenticated.and_then(|token| self.verify_node(&identity, &request).map(|()| token)) {
            Ok(sasl_token) => pb::HandshakeResponse { sasl_token, ..Default::default() },
            Err(error) => pb::HandshakeResponse { error, ..Default::default() },
        };
        write_message(&mut stream, &response).await?;
        if response.error.is_empty() {
            return Ok(AuthenticatedStream { stream, identity });
        }
        // The peer has received the reason, so a failed shutdown does not matter.
        stream.shutdown().await.ok();
        Err(Rejection::Denied(format!("it claims to be node {}: {}", request.node_id, response.error)))
    }

    /// Runs the SASL exchange, if the listener has one, and returns the server's last token.
    async fn authenticate(
        &self,
        stream: &mut Box<dyn Transport>,
        request: &pb::HandshakeRequest,
        identity: &mut PeerIdentity,
    ) -> Result<Vec<u8>, String> {
        let Some(sasl) = &self.security.sasl else { return Ok(Vec::new()) };
        let mut exchange = sasl.server(&request.sasl_mechanism, &self.endpoints.image())?;
        let mut step = exchange.step(&request.sasl_token)?;
        loop {
            match step {
                SaslStep::Done { token, user } => {
                    identity.user = Some(user.into());
                    return Ok(token);
                }
                SaslStep::Continue(sasl_token) => {
                    let challenge = pb::HandshakeResponse { sasl_token, sasl_continues: true, ..Default::default() };
                    write_message(stream, &challenge).await.map_err(|error| error.to_string())?;
                    let next: pb::HandshakeRequest = read_message(stream).await.map_err(|error| error.to_string())?;
                    step = exchange.step(&next.sasl_token)?;
                }
            }
        }
    }

    /// Clusters whose authorizer never applied to this listener keep working: without `ClusterAction`, a peer at the
    /// address of known nodes may still act as those nodes.
    async fn admit_anonymous(&self, identity: &PeerIdentity) -> Result<NodeIds, String> {
        let Err(denied) = self.admit(identity, -1, &[]) else { return Ok(NodeIds::Any) };
        let nodes = self.endpoints.nodes_at(identity.address).await.ok_or_else(|| denied.clone())?;
        self.warn_once(identity.address, format!("accepted only because a known node has this address: {denied}"));
        Ok(nodes)
    }

    /// Verifies the declared node id against that node's known hosts. An unknown node is checked against the host that
    /// it declares.
    fn verify_node(&self, identity: &PeerIdentity, request: &pb::HandshakeRequest) -> Result<(), String> {
        let known = self.endpoints.hosts_of(request.node_id);
        let hosts = match known.is_empty() {
            false => known,
            true if self.security.tls.is_none() || ServerName::try_from(request.host.as_str()).is_ok() => {
                vec![request.host.clone()]
            }
            true => return Err("it advertises no valid host; set its advertised.listeners".to_owned()),
        };
        self.admit(identity, request.node_id, &hosts)
    }

    fn admit(&self, identity: &PeerIdentity, node: NodeId, hosts: &[String]) -> Result<(), String> {
        let (caller, image) = (identity.caller(node, hosts), self.endpoints.image());
        self.security.tls.iter().try_for_each(|tls| tls.admit(&caller, &image))?;
        self.security.authorizer.iter().try_for_each(|authorizer| authorizer.authorize(&caller, &image))
    }

    /// Rejects a registration whose endpoints do not match the broker's certificate: the broker could not reconnect.
    fn check_registration(&self, identity: &PeerIdentity, registration: &BrokerRegistration) -> Result<(), ApiError> {
        let hosts = self.endpoints.hosts_with_endpoints(registration.id, &registration.endpoints);
        let verified = || match identity.nodes {
            NodeIds::Declared(node) => self.admit(identity, node, &hosts),
            NodeIds::Any | NodeIds::AtAddress(_) => identity.check_node_id(registration.id),
        };
        verified().map_err(|why| {
            let why = format!("The broker is not registered: {}.", why.trim_end_matches('.'));
            ApiError::new(ErrorCode::InvalidRegistration, why)
        })
    }

    /// Checks that the peer may submit this command.
    ///
    /// # Errors
    /// `INVALID_REGISTRATION`, or those of [`PeerIdentity::authorize_command`]. The command must then not be executed.
    pub fn check(&self, identity: &PeerIdentity, command: &Command) -> Result<(), ApiError> {
        if let Command::RegisterBroker { registration, .. } = command {
            self.check_registration(identity, registration)?;
        }
        identity.authorize_command(command)?;
        // Check on every command, so that removing an ACL also affects open connections.
        let authorizer = self.security.authorizer.as_ref().filter(|_| !matches!(identity.nodes, NodeIds::AtAddress(_)));
        let authorized = authorizer.map(|acls| acls.authorize(&identity.caller(-1, &[]), &self.endpoints.image()));
        authorized.unwrap_or(Ok(())).map_err(|why| ApiError::new(ErrorCode::ClusterAuthorizationFailed, why))
    }
}

async fn first_byte(stream: &TcpStream) -> Option<u8> {
    let mut byte = [0];
    stream.peek(&mut byte).await.ok().filter(|read| *read > 0).map(|_| byte[0])
}

impl Connected for AuthenticatedStream {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

impl AsyncRead for AuthenticatedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for AuthenticatedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
