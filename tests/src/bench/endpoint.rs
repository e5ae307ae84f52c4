//! How the benchmark client connects: address, TLS and client id.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rustls::ClientConfig;

use crate::harness::Broker;
use crate::raw::Conn;

#[derive(Clone, Debug)]
pub struct Endpoint {
    pub addr: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
    client: Option<&'static str>,
}

impl From<SocketAddr> for Endpoint {
    fn from(addr: SocketAddr) -> Endpoint {
        Endpoint { addr, tls: None, client: None }
    }
}

/// A port on localhost.
impl From<u16> for Endpoint {
    fn from(port: u16) -> Endpoint {
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()
    }
}

impl From<&Broker> for Endpoint {
    fn from(broker: &Broker) -> Endpoint {
        broker.spec.socket().into()
    }
}

impl From<&Endpoint> for Endpoint {
    fn from(endpoint: &Endpoint) -> Endpoint {
        endpoint.clone()
    }
}

impl Endpoint {
    #[must_use]
    pub fn secured(self, config: &Arc<ClientConfig>) -> Endpoint {
        Endpoint { tls: Some(config.clone()), ..self }
    }

    #[must_use]
    pub fn named(self, client: &'static str) -> Endpoint {
        Endpoint { client: Some(client), ..self }
    }

    pub fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    pub fn open(&self) -> anyhow::Result<Conn> {
        let mut conn = Conn::connect(self.addr)?;
        if let Some(client) = self.client {
            conn = conn.named(client);
        }
        match &self.tls {
            Some(config) => conn.secured(config),
            None => Ok(conn),
        }
    }
}
