//! TLS, SASL and authorization on the controller listener. The program that starts the controller implements them.

use std::net::IpAddr;
use std::sync::Arc;
use std::{fmt, io};

use millrace_metadata::{Image, NodeId};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

/// Certificates of this node, and its opinion of others. Asked anew for each connection, so that certificates can be
/// replaced meanwhile.
pub trait NodeTls: fmt::Debug + Send + Sync {
    /// For connections that come in.
    fn server(&self) -> Arc<ServerConfig>;

    /// For connections to controllers; `None` if there is nothing to check their certificates against.
    fn client(&self) -> Option<Arc<ClientConfig>>;

    /// Whether the other side is the node that it says it is, and may be one. `image` is the metadata as far as it is
    /// known here.
    ///
    /// # Errors
    /// Why not, and what to do about it.
    fn admit(&self, caller: &Caller<'_>, image: &Image) -> Result<(), String>;

    /// Why a handshake failed, and what to do about it.
    fn explain(&self, error: &io::Error) -> String;
}

/// Who connected: by its own words, and what there is to check them by.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// The node that it says it is.
    pub node: NodeId,
    /// Where that node is reached; one of them is enough.
    pub hosts: &'a [String],
    /// What it showed, if it was asked for a certificate and had one.
    pub certificate: Option<&'a CertificateDer<'static>>,
    /// The user that SASL authenticated.
    pub user: Option<&'a str>,
    /// Where the connection comes from.
    pub address: IpAddr,
}

/// One side of a SASL exchange.
pub trait SaslExchange: Send {
    /// Takes the other side's token; the client begins with an empty one.
    ///
    /// # Errors
    /// Why authentication failed, without secrets.
    fn step(&mut self, token: &[u8]) -> Result<SaslStep, String>;
}

#[derive(Debug)]
pub enum SaslStep {
    /// Send this token and wait for the response.
    Continue(Vec<u8>),
    /// The exchange is complete. A server still sends `token`, and knows the user.
    Done { token: Vec<u8>, user: String },
}

/// SASL on the controller listener.
pub trait NodeSasl: fmt::Debug + Send + Sync {
    /// The mechanism and exchange for an outgoing connection.
    fn client(&self) -> io::Result<(String, Box<dyn SaslExchange>)>;

    /// The exchange for an incoming connection. SCRAM users come from `image`.
    fn server(&self, mechanism: &str, image: &Image) -> Result<Box<dyn SaslExchange>, String>;
}

/// The authorizer, as the controller listener uses it.
pub trait NodeAuthorizer: fmt::Debug + Send + Sync {
    /// # Errors
    /// The caller lacks `ClusterAction`; the text names the remedy.
    fn authorize(&self, caller: &Caller<'_>, image: &Image) -> Result<(), String>;
}
