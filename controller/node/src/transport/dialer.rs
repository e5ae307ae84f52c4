//! Opens connections to controllers.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use millrace_metadata::NodeId;
use millrace_rpc::pb;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::transport::handshake::{Transport, read_message, write_message};
use crate::transport::security::{NodeSasl, NodeTls, SaslStep};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 keepalive, on both ends. Without it, a connection to a silently partitioned peer looks alive until TCP times
/// out, minutes later.
pub const PING_INTERVAL: Duration = Duration::from_secs(1);
pub const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects as this node: in plaintext, or with TLS, SASL or both.
#[derive(Debug, Clone, Default)]
pub struct Dialer {
    tls: Option<Arc<dyn NodeTls>>,
    sasl: Option<Arc<dyn NodeSasl>>,
    node_id: NodeId,
    host: String,
}

impl Dialer {
    /// `host` is this node's advertised host. Without `tls`, connections use plaintext.
    pub fn new(tls: Option<Arc<dyn NodeTls>>, node_id: NodeId, host: String) -> Dialer {
        Dialer { tls, sasl: None, node_id, host }
    }

    #[must_use]
    pub fn with_sasl(self, sasl: Option<Arc<dyn NodeSasl>>) -> Dialer {
        Dialer { sasl, ..self }
    }

    /// A channel that connects on first use and reconnects after a failure. `None` if the address is invalid.
    pub fn channel(&self, host: &str, port: u16) -> Option<Channel> {
        let uri = if host.contains(':') { format!("http://[{host}]:{port}") } else { format!("http://{host}:{port}") };
        let endpoint = Endpoint::from_shared(uri).ok()?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true);

        Some(match (&self.tls, &self.sasl) {
            (None, None) => endpoint.connect_lazy(),
            _ => endpoint.connect_with_connector_lazy(Connector { dialer: self.clone(), host: host.to_owned(), port }),
        })
    }

    async fn connect(&self, host: String, port: u16) -> io::Result<Box<dyn Transport>> {
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return self.handshake(Box::new(stream)).await };

        let config = tls.client().ok_or_else(|| {
            io::Error::other("no truststore to verify its certificate; set ssl.truststore.location on this node")
        })?;
        let name = ServerName::try_from(host);
        let name = name.map_err(|_| io::Error::other("the host is not a valid TLS server name"))?;

        // With TLS 1.3 a rejected client certificate shows only in the first read.
        let connected =
            async { self.handshake(Box::new(TlsConnector::from(config).connect(name, stream).await?)).await };
        connected.await.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => error,
            kind => io::Error::new(kind, tls.explain(&error)),
        })
    }

    async fn handshake(&self, mut stream: Box<dyn Transport>) -> io::Result<Box<dyn Transport>> {
        let (sasl_mechanism, mut exchange) = self.sasl.as_ref().map(|sasl| sasl.client()).transpose()?.unzip();
        let sasl_mechanism = sasl_mechanism.unwrap_or_default();
        let mut request = pb::HandshakeRequest {
            node_id: self.node_id,
            host: self.host.clone(),
            sasl_mechanism,
            ..Default::default()
        };

        // `None` until the server has responded.
        let mut last_response: Option<pb::HandshakeResponse> = None;
        loop {
            let token = last_response.as_ref().map_or(&[][..], |last| &last.sasl_token);
            let step = exchange.as_mut().map(|exchange| exchange.step(token)).transpose().map_err(denied)?;
            let accepted = last_response.is_some_and(|last| !last.sasl_continues);
            match (step, accepted) {
                (None | Some(SaslStep::Done { .. }), true) => return Ok(stream),
                (Some(SaslStep::Continue(token)), false) => request.sasl_token = token,
                (None, false) => {}
                (Some(_), _) => return Err(denied("it did not complete the SASL exchange".to_owned())),
            }

            write_message(&mut stream, &request).await?;
            let response: pb::HandshakeResponse = read_message(&mut stream).await?;
            if !response.error.is_empty() {
                return Err(denied(format!("it rejected this node: {}", response.error)));
            }
            last_response = Some(response);
        }
    }
}

fn denied(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

/// Opens the connections of one channel.
struct Connector {
    dialer: Dialer,
    host: String,
    port: u16,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Transport>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialer = self.dialer.clone();
        let host = self.host.clone();
        let port = self.port;
        Box::pin(async move { dialer.connect(host, port).await.map(TokioIo::new) })
    }
}
