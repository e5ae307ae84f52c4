//! The paths and signatures of earlier releases.

use std::sync::Arc;

use millrace_client::{ClientConfig, Connection, Error};
use millrace_config::BrokerConfig;
use millrace_metadata::{BrokerImage, Image, NodeId};
use millrace_net::tls::TlsListeners;
use tokio::sync::watch;

use crate::Broker;
use crate::peers::{Lane, Peers};

#[doc(hidden)]
impl Broker {
    pub async fn call_peer<T, F: Future<Output = Result<T, Error>>>(
        &self,
        node: i32,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, String> {
        self.send_to_peer(node, lane, request).await.map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl Peers {
    pub async fn call<T, F: Future<Output = Result<T, Error>>>(
        &self,
        config: &BrokerConfig,
        tls: &TlsListeners,
        images: watch::Receiver<Arc<Image>>,
        node: NodeId,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, String> {
        let lease = self.lease(config, tls, &images, node, lane).await.map_err(|error| error.to_string())?;
        let response = lease.run(request).await.map_err(|error| error.to_string())?;
        response.map_err(|error| error.to_string())
    }
}

pub(crate) mod in_peers {
    use super::*;

    pub async fn connect(
        broker: &BrokerImage,
        client_id: String,
        config: &BrokerConfig,
        tls: &TlsListeners,
    ) -> Result<Connection, String> {
        let client = Arc::new(client_config(broker, client_id, config, tls)?);
        Connection::open(&client.bootstrap_servers, &client).await.map_err(|error| error.to_string())
    }

    pub fn client_config(
        broker: &BrokerImage,
        client_id: String,
        config: &BrokerConfig,
        tls: &TlsListeners,
    ) -> Result<ClientConfig, String> {
        crate::peers::client_settings(broker, client_id, config, tls).map_err(|error| error.to_string())
    }
}
