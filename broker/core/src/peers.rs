//! Requests to other brokers over the inter-broker listener, on pooled connections.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_client::{ClientConfig, Connection, Error, Security};
use millrace_config::BrokerConfig;
use millrace_metadata::{BrokerImage, Endpoint, Image, NodeId};
use millrace_net::tls::TlsListeners;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

/// A broker serves one request per connection at a time, so concurrent requests need their own. This many may be in
/// flight to one broker in each lane.
const MAX_CONNECTIONS: usize = 64;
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

#[derive(Default)]
pub struct Peers(Mutex<HashMap<(NodeId, Lane), Arc<Pool>>>);

struct Pool {
    /// The pool belongs to one incarnation of the broker.
    broker_epoch: i64,
    idle: Mutex<Vec<Arc<Connection>>>,
    permits: Semaphore,
}

impl Peers {
    /// Runs `request` on a connection to `node`. Gives up as soon as the metadata shows that node as fenced or restarted.
    ///
    /// # Errors
    /// The cause, for the log. The request may have been executed.
    pub async fn call<T, F: Future<Output = Result<T, Error>>>(
        &self,
        config: &BrokerConfig,
        tls: &TlsListeners,
        mut images: watch::Receiver<Arc<Image>>,
        node: NodeId,
        lane: Lane,
        request: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, String> {
        let image = images.borrow().clone();
        let broker = image.broker(node).ok_or("the broker is not registered")?;
        let client_id = || format!("broker-{}-transactions", config.node_id);
        let pool = self.pool((node, lane), broker.epoch);

        let exchange = async {
            let _permit = pool.permits.acquire().await;
            let reusable = std::iter::from_fn(|| pool.idle.lock().pop()).find(|idle| idle.is_usable());
            let connection = match reusable {
                Some(connection) => connection,
                None => Arc::new(connect(broker, client_id(), config, tls).await?),
            };
            let response = request(connection.clone()).await.map_err(|error| error.to_string())?;
            pool.idle.lock().push(connection);
            Ok(response)
        };

        let is_gone = |now: &Arc<Image>| now.broker(node).is_none_or(|now| now.epoch != broker.epoch || now.fenced);
        tokio::select! {
            response = exchange => response,
            () = async { drop(images.wait_for(is_gone).await) } => Err("the broker is fenced".to_owned()),
        }
    }

    fn pool(&self, key: (NodeId, Lane), broker_epoch: i64) -> Arc<Pool> {
        let new = || Arc::new(Pool { broker_epoch, idle: Mutex::default(), permits: Semaphore::new(MAX_CONNECTIONS) });
        let mut pools = self.0.lock();
        let pool = pools.entry(key).or_insert_with(new);
        if pool.broker_epoch != broker_epoch {
            *pool = new();
        }
        pool.clone()
    }
}

/// Opens a connection to the inter-broker listener of `broker`, with this broker's credentials.
pub async fn connect(
    broker: &BrokerImage,
    client_id: String,
    config: &BrokerConfig,
    tls: &TlsListeners,
) -> Result<Connection, String> {
    let client = Arc::new(client_config(broker, client_id, config, tls)?);
    Connection::open(&client.bootstrap_servers, &client).await.map_err(|error| error.to_string())
}

/// The settings of a client that bootstraps from the inter-broker listener of `broker`, with this broker's credentials.
pub fn client_config(
    broker: &BrokerImage,
    client_id: String,
    config: &BrokerConfig,
    tls: &TlsListeners,
) -> Result<ClientConfig, String> {
    let Endpoint { host, port, .. } =
        broker.endpoint(&config.inter_broker_listener).ok_or("the broker has no inter-broker listener")?;
    let no_ca = "no CA to verify the broker's certificate; set ssl.truststore.location on this broker";
    let tls =
        tls.get(&config.inter_broker_listener).map(|tls| tls.context().client().cloned().ok_or(no_ca)).transpose()?;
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
