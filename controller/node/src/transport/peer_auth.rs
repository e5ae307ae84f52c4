//! Authenticates and authorizes each connection to the controller listener, before its first call.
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

use crate::transport::endpoints::Whereabouts;
use crate::transport::handshake::{Transport, hear, say};
use crate::transport::peer_identity::{Badge, NodeIds};
use crate::transport::security::{NodeAuthorizer, NodeSasl, NodeTls, SaslStep};

/// Connections that are not let in yet.
const WAITING: usize = 256;
/// How long one may take until it is.
const PATIENCE: Duration = Duration::from_secs(3);
/// The same for those above half of the places: who never finishes must not keep nodes out.
const HURRY: Duration = Duration::from_millis(500);
/// How a TLS record begins that holds a handshake.
const HANDSHAKE: u8 = 22;
/// Whoever is refused comes back at once, and again: the same is said once in this time.
const SAID_EVERY: Duration = Duration::from_secs(60);
/// What was said lately, at most.
const SAID_MAX: usize = 64;

/// Serves whoever comes, or through a door nodes alone, until `stop` returns.
pub async fn serve_at(
    router: Router,
    (listener, door): (TcpListener, Option<Arc<Door>>),
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    match door {
        Some(door) => router.serve_with_incoming_shutdown(door.open(listener), stop).await,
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

/// The entrance of a controller.
pub struct Door {
    security: Security,
    whereabouts: Whereabouts,
    waiting: AtomicUsize,
    said: Mutex<BTreeMap<(IpAddr, String), Instant>>,
}

/// A node that was let in.
pub struct Guest {
    stream: Box<dyn Transport>,
    badge: Badge,
}

/// Why somebody stays outside.
enum Refusal {
    /// Somebody looked whether the port is open.
    Gone,
    Because(String),
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        Refusal::Because(error.to_string())
    }
}

impl Door {
    pub fn new(security: Security, whereabouts: Whereabouts) -> Door {
        Door { security, whereabouts, waiting: AtomicUsize::new(0), said: Mutex::default() }
    }

    /// The nodes that come, each as soon as it is let in.
    pub fn open(self: Arc<Self>, listener: TcpListener) -> impl Stream<Item = io::Result<Guest>> {
        let greeting = move |stream: io::Result<TcpStream>| {
            let door = Arc::clone(&self);
            // A task for each: a handshake takes a millisecond of computing.
            tokio::spawn(async move { door.receive(stream?).await })
        };
        let greeted = TcpIncoming::from(listener).map(greeting).buffer_unordered(WAITING);
        greeted.filter_map(async |guest| guest.map_err(io::Error::other).flatten().transpose())
    }

    async fn receive(&self, stream: TcpStream) -> io::Result<Option<Guest>> {
        let address = stream.peer_addr()?.ip().to_canonical();
        let late = |_| Refusal::Because("the handshake took too long".to_owned());
        let patience = if self.waiting.fetch_add(1, Ordering::Relaxed) < WAITING / 2 { PATIENCE } else { HURRY };
        let greeted = tokio::time::timeout(patience, self.greet(stream, address)).await;
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        match greeted.map_err(late).flatten() {
            Ok(guest) => return Ok(Some(guest)),
            Err(Refusal::Gone) => {}
            Err(Refusal::Because(why)) => {
                self.say(address, format!("refused at the listener of the controllers: {why}"))
            }
        }
        Ok(None)
    }

    fn say(&self, address: IpAddr, why: String) {
        let mut said = self.said.lock();
        said.retain(|_, at| at.elapsed() < SAID_EVERY);
        if said.len() < SAID_MAX && !said.contains_key(&(address, why.clone())) {
            tracing::warn!(%address, "{why}");
            said.insert((address, why), Instant::now());
        }
    }

    async fn greet(&self, stream: TcpStream, address: IpAddr) -> Result<Guest, Refusal> {
        stream.set_nodelay(true)?;
        let first = first_byte(&stream).await.ok_or(Refusal::Gone)?;
        let mut badge = Badge { nodes: NodeIds::Any, user: None, address, certificate: None };
        let explained = |error: io::Error| match &self.security.tls {
            Some(tls) => Refusal::Because(tls.explain(&error)),
            None => Refusal::Because(format!("{error}; give all nodes the same protocol for the controller listener")),
        };
        let mut stream: Box<dyn Transport> = match &self.security.tls {
            Some(tls) if first == HANDSHAKE => {
                let stream = TlsAcceptor::from(tls.server()).accept(stream).await.map_err(explained)?;
                badge.certificate =
                    stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned().map(Arc::new);
                Box::new(stream)
            }
            Some(_) => {
                let why = "it does not speak TLS; if it is a node of this cluster, map its listener of the controllers to SSL too, in listener.security.protocol.map";
                return Err(Refusal::Because(why.to_owned()));
            }
            None if self.security.sasl.is_some() => Box::new(stream),
            None => {
                badge.nodes = self.admit_anonymous(&badge).await.map_err(Refusal::Because)?;
                return Ok(Guest { stream: Box::new(stream), badge });
            }
        };
        let hello: pb::Hello = hear(&mut stream).await.map_err(explained)?;
        badge.nodes = NodeIds::Declared(hello.node_id);
        let authenticated = self.authenticate(&mut stream, &hello, &mut badge).await;
        let welcome = match authenticated.and_then(|token| self.look(&badge, &hello).map(|()| token)) {
            Ok(sasl_token) => pb::Welcome { sasl_token, ..Default::default() },
            Err(refused) => pb::Welcome { refused, ..Default::default() },
        };
        say(&mut stream, &welcome).await?;
        if welcome.refused.is_empty() {
            return Ok(Guest { stream, badge });
        }
        // It has heard why; whether it waits for the end does not matter.
        stream.shutdown().await.ok();
        Err(Refusal::Because(format!("it says that it is node {}: {}", hello.node_id, welcome.refused)))
    }

    /// Runs the SASL exchange, if the listener has one, and returns the server's last token.
    async fn authenticate(
        &self,
        stream: &mut Box<dyn Transport>,
        hello: &pb::Hello,
        badge: &mut Badge,
    ) -> Result<Vec<u8>, String> {
        let Some(sasl) = &self.security.sasl else { return Ok(Vec::new()) };
        let mut exchange = sasl.server(&hello.sasl_mechanism, &self.whereabouts.image())?;
        let mut step = exchange.step(&hello.sasl_token)?;
        loop {
            match step {
                SaslStep::Done { token, user } => {
                    badge.user = Some(user.into());
                    return Ok(token);
                }
                SaslStep::Continue(sasl_token) => {
                    let challenge = pb::Welcome { sasl_token, sasl_continues: true, ..Default::default() };
                    say(stream, &challenge).await.map_err(|error| error.to_string())?;
                    let next: pb::Hello = hear(stream).await.map_err(|error| error.to_string())?;
                    step = exchange.step(&next.sasl_token)?;
                }
            }
        }
    }

    /// Clusters whose authorizer never applied to this listener keep working: without `ClusterAction`, a peer at the
    /// address of known nodes may still act as those nodes.
    async fn admit_anonymous(&self, badge: &Badge) -> Result<NodeIds, String> {
        let Err(denied) = self.admit(badge, -1, &[]) else { return Ok(NodeIds::Any) };
        let nodes = self.whereabouts.nodes_at(badge.address).await.ok_or_else(|| denied.clone())?;
        self.say(badge.address, format!("accepted only because a known node has this address: {denied}"));
        Ok(nodes)
    }

    /// Whether this is the node that it says it is. Of one that nobody knows, its own word says where it is.
    fn look(&self, badge: &Badge, hello: &pb::Hello) -> Result<(), String> {
        let known = self.whereabouts.of(hello.node_id);
        let hosts = match known.is_empty() {
            false => known,
            true if self.security.tls.is_none() || ServerName::try_from(hello.host.as_str()).is_ok() => {
                vec![hello.host.clone()]
            }
            true => return Err("it does not say where it is reached; set its advertised.listeners".to_owned()),
        };
        self.admit(badge, hello.node_id, &hosts)
    }

    fn admit(&self, badge: &Badge, node: NodeId, hosts: &[String]) -> Result<(), String> {
        let (caller, image) = (badge.caller(node, hosts), self.whereabouts.image());
        self.security.tls.iter().try_for_each(|tls| tls.admit(&caller, &image))?;
        self.security.authorizer.iter().try_for_each(|authorizer| authorizer.authorize(&caller, &image))
    }

    /// A broker whose certificate is for another place than it registers would not be let in again.
    fn check_registration(&self, badge: &Badge, registration: &BrokerRegistration) -> Result<(), ApiError> {
        let hosts = self.whereabouts.with(registration.id, &registration.endpoints);
        let verified = || match badge.nodes {
            NodeIds::Declared(node) => self.admit(badge, node, &hosts),
            NodeIds::Any | NodeIds::AtAddress(_) => badge.speaks_for(registration.id),
        };
        verified().map_err(|why| {
            let why = format!("The broker is not registered: {}.", why.trim_end_matches('.'));
            ApiError::new(ErrorCode::InvalidRegistration, why)
        })
    }

    /// Whether the node may have this decided.
    ///
    /// # Errors
    /// `INVALID_REGISTRATION`, or those of [`Badge::may_say`]; nothing is decided then.
    pub fn check(&self, badge: &Badge, command: &Command) -> Result<(), ApiError> {
        if let Command::RegisterBroker { registration, .. } = command {
            self.check_registration(badge, registration)?;
        }
        badge.may_say(command)?;
        // An ACL that was removed also stops an open connection.
        let authorizer = self.security.authorizer.as_ref().filter(|_| !matches!(badge.nodes, NodeIds::AtAddress(_)));
        let authorized = authorizer.map(|rules| rules.authorize(&badge.caller(-1, &[]), &self.whereabouts.image()));
        authorized.unwrap_or(Ok(())).map_err(|why| ApiError::new(ErrorCode::ClusterAuthorizationFailed, why))
    }
}

async fn first_byte(stream: &TcpStream) -> Option<u8> {
    let mut byte = [0];
    stream.peek(&mut byte).await.ok().filter(|read| *read > 0).map(|_| byte[0])
}

impl Connected for Guest {
    type ConnectInfo = Badge;

    fn connect_info(&self) -> Badge {
        self.badge.clone()
    }
}

impl AsyncRead for Guest {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Guest {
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
