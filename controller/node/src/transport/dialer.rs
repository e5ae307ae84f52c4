//! How this node connects to controllers.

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

use crate::transport::handshake::{Transport, hear, say};
use crate::transport::security::{NodeSasl, NodeTls, SaslStep};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection whose other end was cut off silently would be taken for a live one until TCP gives up, minutes later:
/// each end asks for a sign of life this often, and gives the connection up without an answer in time.
pub const PING_EVERY: Duration = Duration::from_secs(1);
pub const PING_WAIT: Duration = Duration::from_secs(2);

/// Connects as this node: in plain text, or with TLS, SASL or both.
#[derive(Debug, Clone, Default)]
pub struct Dialer {
    tls: Option<Arc<dyn NodeTls>>,
    sasl: Option<Arc<dyn NodeSasl>>,
    node_id: NodeId,
    host: String,
}

impl Dialer {
    /// For this node, which others reach at `host`; in plain text without `tls`.
    pub fn new(tls: Option<Arc<dyn NodeTls>>, node_id: NodeId, host: String) -> Dialer {
        Dialer { tls, sasl: None, node_id, host }
    }

    #[must_use]
    pub fn with_sasl(self, sasl: Option<Arc<dyn NodeSasl>>) -> Dialer {
        Dialer { sasl, ..self }
    }

    /// A channel that connects when it is used, and again when it broke. `None` if the address is none.
    pub fn channel(&self, host: &str, port: u16) -> Option<Channel> {
        let uri = if host.contains(':') { format!("http://[{host}]:{port}") } else { format!("http://{host}:{port}") };
        let endpoint = Endpoint::from_shared(uri).ok()?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_WAIT)
            .keep_alive_while_idle(true);
        Some(match (&self.tls, &self.sasl) {
            (None, None) => endpoint.connect_lazy(),
            _ => endpoint.connect_with_connector_lazy(Connector { dialer: self.clone(), host: host.to_owned(), port }),
        })
    }

    async fn connect(&self, host: String, port: u16) -> io::Result<Box<dyn Transport>> {
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return self.greet(Box::new(stream)).await };
        let config = tls.client().ok_or_else(|| {
            io::Error::other("there is nothing to check its certificate against; set ssl.truststore.location here")
        })?;
        let name = ServerName::try_from(host);
        let name = name.map_err(|_| io::Error::other("no certificate can be for a host of this name"))?;
        // With TLS 1.3 a rejected client certificate shows only in the first read.
        let greeted = async { self.greet(Box::new(TlsConnector::from(config).connect(name, stream).await?)).await };
        greeted.await.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => error,
            kind => io::Error::new(kind, tls.explain(&error)),
        })
    }

    async fn greet(&self, mut stream: Box<dyn Transport>) -> io::Result<Box<dyn Transport>> {
        let denied = |why: String| io::Error::new(io::ErrorKind::PermissionDenied, why);
        let (sasl_mechanism, mut exchange) = self.sasl.as_ref().map(|sasl| sasl.client()).transpose()?.unzip();
        let sasl_mechanism = sasl_mechanism.unwrap_or_default();
        let mut hello =
            pb::Hello { node_id: self.node_id, host: self.host.clone(), sasl_mechanism, ..Default::default() };
        // `None` until the server has responded.
        let mut welcome: Option<pb::Welcome> = None;
        loop {
            let token = welcome.as_ref().map_or(&[][..], |welcome| &welcome.sasl_token);
            let step = exchange.as_mut().map(|exchange| exchange.step(token)).transpose().map_err(denied)?;
            let accepted = welcome.is_some_and(|welcome| !welcome.sasl_continues);
            match (step, accepted) {
                (None | Some(SaslStep::Done { .. }), true) => return Ok(stream),
                (Some(SaslStep::Continue(token)), false) => hello.sasl_token = token,
                (None, false) => {}
                (Some(_), _) => return Err(denied("it did not complete the SASL exchange".to_owned())),
            }
            say(&mut stream, &hello).await?;
            let response: pb::Welcome = hear(&mut stream).await?;
            if !response.refused.is_empty() {
                return Err(denied(format!("it refuses this node: {}", response.refused)));
            }
            welcome = Some(response);
        }
    }
}

/// Makes the connections of one channel.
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
        let (dialer, host, port) = (self.dialer.clone(), self.host.clone(), self.port);
        Box::pin(async move { dialer.connect(host, port).await.map(TokioIo::new) })
    }
}
