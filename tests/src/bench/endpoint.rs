//! How the benchmark client connects: address, TLS and client id.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rustls::ClientConfig;

use crate::harness::Broker;
use crate::raw::Conn;

#[derive(Clone, Debug)]
pub struct Door {
    pub addr: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
    client: Option<&'static str>,
}

impl From<SocketAddr> for Door {
    fn from(addr: SocketAddr) -> Door {
        Door { addr, tls: None, client: None }
    }
}

/// A port on localhost.
impl From<u16> for Door {
    fn from(port: u16) -> Door {
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()
    }
}

impl From<&Broker> for Door {
    fn from(broker: &Broker) -> Door {
        broker.spec.socket().into()
    }
}

impl From<&Door> for Door {
    fn from(door: &Door) -> Door {
        door.clone()
    }
}

impl Door {
    #[must_use]
    pub fn secured(self, config: &Arc<ClientConfig>) -> Door {
        Door { tls: Some(config.clone()), ..self }
    }

    #[must_use]
    pub fn named(self, client: &'static str) -> Door {
        Door { client: Some(client), ..self }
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
