//! TLS on the way to and between controllers: the certificates of their listener, and who may be a node.

use std::io;
use std::sync::Arc;

use millrace_connect::explain;
use millrace_controller::{Caller, NodeTls};
use millrace_metadata::Image;
use millrace_net::tls::ListenerTls;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};

/// What the controllers' listener shows and asks for.
#[derive(Debug)]
pub struct NodeCertificates {
    tls: Arc<ListenerTls>,
}

impl NodeCertificates {
    /// With the certificates of this listener.
    pub fn new(tls: Arc<ListenerTls>) -> Self {
        Self { tls }
    }
}

impl NodeTls for NodeCertificates {
    fn server(&self) -> Arc<ServerConfig> {
        self.tls.context().server().clone()
    }

    fn client(&self) -> Option<Arc<ClientConfig>> {
        self.tls.context().client().cloned()
    }

    fn admit(&self, caller: &Caller<'_>, _: &Image) -> Result<(), String> {
        self.tls.context().check_node(caller.certificate, caller.node, caller.hosts).map_err(|why| why.to_string())
    }

    fn explain(&self, error: &io::Error) -> String {
        explain(error)
    }
}
