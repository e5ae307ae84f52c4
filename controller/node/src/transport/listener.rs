//! Accepts connections on the controller listener: TLS first, then nodes go to gRPC and Kafka clients to their queue.

use std::future::Future;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::{Connected, Router, TcpIncoming};

use crate::transport::handshake::Transport;
use crate::transport::peer_auth::{AdmitError, PeerAuthenticator};
use crate::transport::peer_identity::{NodeIds, PeerIdentity};
use crate::transport::protocol::{ClientConnection, SniffedStream};
use crate::transport::security::NodeTls;

/// Connections that may be in the handshake at once.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout once half of the handshake slots are taken, so that stalled connections cannot lock nodes out.
const BUSY_HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(500);
/// The first byte of a TLS handshake record.
const TLS_HANDSHAKE_RECORD: u8 = 22;

/// Serves until `stop` completes.
pub async fn serve_at(
    router: Router,
    listener: TcpListener,
    acceptor: Acceptor,
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    router.serve_with_incoming_shutdown(Arc::new(acceptor).incoming(listener), stop).await
}

pub struct Acceptor {
    authenticator: Arc<PeerAuthenticator>,
    clients: Option<mpsc::Sender<ClientConnection>>,
    handshakes_in_progress: AtomicUsize,
}

/// A connection whose peer passed authentication and authorization as a node.
struct NodeStream {
    stream: SniffedStream,
    identity: PeerIdentity,
}

impl Acceptor {
    /// Without `clients`, Kafka clients are rejected.
    pub fn new(authenticator: Arc<PeerAuthenticator>, clients: Option<mpsc::Sender<ClientConnection>>) -> Acceptor {
        Acceptor { authenticator, clients, handshakes_in_progress: AtomicUsize::new(0) }
    }

    /// Yields each node's connection as soon as it is authenticated.
    fn incoming(self: Arc<Self>, listener: TcpListener) -> impl Stream<Item = io::Result<NodeStream>> {
        let started = TcpIncoming::from(listener).map(move |stream| {
            let acceptor = Arc::clone(&self);
            // One task per connection: a handshake costs about a millisecond of CPU. It ends with the listener, because
            // it keeps the metadata log open.
            AbortOnDropHandle::new(tokio::spawn(async move { acceptor.accept(stream?).await }))
        });
        let handshakes = started.buffer_unordered(HANDSHAKES_MAX);
        handshakes.filter_map(async |connection| connection.map_err(io::Error::other).flatten().transpose())
    }

    async fn accept(&self, stream: TcpStream) -> io::Result<Option<NodeStream>> {
        // The peer may have reset the connection already.
        let Ok(peer) = stream.peer_addr() else { return Ok(None) };
        let address = peer.ip().to_canonical();
        let has_slots = self.handshakes_in_progress.fetch_add(1, Ordering::Relaxed) < HANDSHAKES_MAX / 2;
        let timeout = if has_slots { HANDSHAKE_TIMEOUT } else { BUSY_HANDSHAKE_TIMEOUT };
        let result = tokio::time::timeout(timeout, self.handshake(stream, address)).await;
        self.handshakes_in_progress.fetch_sub(1, Ordering::Relaxed);

        let why = match result {
            Ok(Ok(node)) => return Ok(node),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the handshake timed out".to_owned(),
        };
        self.authenticator.audit(address, Err(&why));
        self.authenticator.warn_once(address, format!("the controller listener rejected a connection: {why}"));
        Ok(None)
    }

    /// `None` if the peer is a Kafka client, or closed without sending anything, as a port check does.
    async fn handshake(&self, stream: TcpStream, address: IpAddr) -> Result<Option<NodeStream>, AdmitError> {
        let mut first = [0];
        if !stream.peek(&mut first).await.is_ok_and(|read| read > 0) {
            return Ok(None);
        }

        let addresses = stream.set_nodelay(true).and_then(|()| Ok((stream.local_addr()?, stream.peer_addr()?)));
        let (mut local_addr, mut peer_addr) = addresses?;
        // ACLs name an IPv4 client by its IPv4 address, also on a socket of both families.
        for address in [&mut local_addr, &mut peer_addr] {
            address.set_ip(address.ip().to_canonical());
        }

        let (stream, certificate) = self.establish_tls(stream, first[0] == TLS_HANDSHAKE_RECORD).await?;
        let mut stream = SniffedStream::new(stream)
            .await
            .map_err(|error| AdmitError::Unavailable(self.authenticator.explain(&error)))?;
        if stream.is_kafka() {
            let clients = self.clients.as_ref().ok_or_else(|| AdmitError::Denied("it is a Kafka client".to_owned()))?;
            let queued = clients.try_send(ClientConnection { stream, local_addr, peer_addr, certificate });
            let why = "too many Kafka clients are connected, or wait for this controller to join the quorum";
            return queued.map(|()| None).map_err(|_| AdmitError::Unavailable(why.to_owned()));
        }

        let identity =
            PeerIdentity { nodes: NodeIds::Any, user: None, address, certificate: certificate.map(Arc::new) };
        let identity = self.authenticator.admit_node(&mut stream, identity).await?;
        self.authenticator.audit(address, Ok(&identity));
        Ok(Some(NodeStream { stream, identity }))
    }

    async fn establish_tls(
        &self,
        stream: TcpStream,
        peer_uses_tls: bool,
    ) -> Result<(Box<dyn Transport>, Option<CertificateDer<'static>>), AdmitError> {
        match (self.authenticator.tls(), peer_uses_tls) {
            (Some(tls), true) => {
                let accepted = TlsAcceptor::from(tls.server()).accept(stream).await;
                let stream = accepted.map_err(|error| tls_error(tls, &error))?;
                let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned();
                Ok((Box::new(stream), certificate))
            }
            (None, false) => Ok((Box::new(stream), None)),
            (Some(_), false) => Err(AdmitError::Denied("it does not speak TLS; set security.protocol in a client; if it is a node of this cluster, map its controller listener to SSL in listener.security.protocol.map".to_owned())),
            (None, true) => Err(AdmitError::Denied("it speaks TLS, and this listener does not; give all nodes and clients the same protocol for the controller listener".to_owned())),
        }
    }
}

fn tls_error(tls: &dyn NodeTls, error: &io::Error) -> AdmitError {
    let why = tls.explain(error);
    // rustls reports a rejected certificate or protocol as invalid data.
    if error.kind() == io::ErrorKind::InvalidData { AdmitError::Denied(why) } else { AdmitError::Unavailable(why) }
}

impl Connected for NodeStream {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

impl AsyncRead for NodeStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for NodeStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
