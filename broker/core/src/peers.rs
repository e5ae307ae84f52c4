//! Requests to other brokers over the inter-broker listener, on pooled connections.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_client::pool::{Lease, Pool};
use millrace_client::{CallError, ClientConfig, Connection, Security};
use millrace_config::BrokerConfig;
use millrace_metadata::{BrokerImage, Endpoint, Image, NodeId};
use millrace_net::tls::TlsListeners;
use parking_lot::Mutex;
use tokio::sync::watch;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Each lane has its own connections, because a verification can wait for markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    Markers,
    Verification,
    Share,
    DeadLetters,
    Backup,
    ConsumerLag,
}

impl Lane {
    /// Ends the client id.
    fn name(self) -> &'static str {
        match self {
            Lane::Markers | Lane::Verification => "transactions",
            Lane::Share => "share",
            Lane::DeadLetters => "dead-letters",
            Lane::Backup => "backup",
            Lane::ConsumerLag => "consumer-lag",
        }
    }
}

#[derive(Default)]
pub struct Peers(Mutex<HashMap<Lane, Arc<Pool>>>);

impl Peers {
    /// See [`Pool::lease`].
    pub(crate) async fn lease(
        &self,
        config: &BrokerConfig,
        tls: &TlsListeners,
        images: &watch::Receiver<Arc<Image>>,
        node: NodeId,
        lane: Lane,
    ) -> Result<Lease, CallError> {
        let pool = self.0.lock().entry(lane).or_default().clone();
        pool.lease(node, images.clone(), &|| {
            let client_id = format!("broker-{}-{}", config.node_id, lane.name());
            open(&images.borrow(), node, client_id, config, tls)
        })
        .await
    }
}

/// Opens a connection to the inter-broker listener of `node`, with this broker's credentials.
pub fn open(
    image: &Image,
    node: NodeId,
    client_id: String,
    config: &BrokerConfig,
    tls: &TlsListeners,
) -> BoxFuture<'static, Result<Connection, CallError>> {
    let settings = match image.broker(node) {
        Some(broker) => client_settings(broker, client_id, config, tls),
        None => Err(CallError::Unavailable(format!("broker {node} is not registered"))),
    };

    Box::pin(async move {
        let settings = Arc::new(settings?);
        Connection::open(&settings.bootstrap_servers, &settings).await.map_err(CallError::of_connect)
    })
}

/// The settings of a client that bootstraps from the inter-broker listener of `broker`, with this broker's credentials.
pub fn client_settings(
    broker: &BrokerImage,
    client_id: String,
    config: &BrokerConfig,
    tls: &TlsListeners,
) -> Result<ClientConfig, CallError> {
    const NO_CA: &str = "no CA to verify the broker's certificate; set ssl.truststore.location on this broker";

    let Some(Endpoint { host, port, .. }) = broker.endpoint(&config.inter_broker_listener) else {
        return Err(CallError::Denied("the broker has no inter-broker listener".to_owned()));
    };
    let tls = match tls.get(&config.inter_broker_listener) {
        Some(tls) => Some(tls.context().client().cloned().ok_or_else(|| CallError::Denied(NO_CA.to_owned()))?),
        None => None,
    };

    let address = if host.contains(':') {
        format!("[{}]:{port}", host.trim_matches(['[', ']']))
    } else {
        format!("{host}:{port}")
    };
    Ok(ClientConfig {
        client_id,
        security: Security { tls, sasl: config.sasl.inter_broker.clone(), ..Security::default() },
        request_timeout: REQUEST_TIMEOUT,
        ..ClientConfig::new(&address)
    })
}

#[doc(hidden)]
pub use crate::compat::in_peers::*;
