//! The cluster client: routes requests to any broker, a given broker or a partition leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use millrace_wire::ClientError;
use millrace_wire::client::within;
use millrace_wire::kp::protocol::Request;
use millrace_wire::messages::metadata_request::MetadataRequestTopic;
use millrace_wire::messages::{MetadataRequest, MetadataResponse};
use parking_lot::Mutex;

use crate::bootstrap::{connect_any, parse_servers};
use crate::broker::BrokerClient;
use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::{Error, check};
use crate::metadata::{Broker, MetadataCache};
use crate::protocol::{name_of, topic_name};

/// How many brokers that hang a metadata refresh can try within the request timeout.
const REFRESHES_PER_TIMEOUT: u32 = 3;

/// A client of one cluster. Clones share connections and the metadata cache.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    config: Arc<ClientConfig>,
    /// Serves the requests that any broker can handle.
    bootstrap: tokio::sync::Mutex<Arc<Connection>>,
    bootstrapped_at: Mutex<Instant>,
    /// The bootstrap servers and every advertised address seen since: the candidates for a new bootstrap connection.
    addresses: Mutex<BTreeSet<String>>,
    brokers: Mutex<BTreeMap<i32, BrokerClient>>,
    metadata: Mutex<MetadataCache>,
    unresolved_mutations: AtomicUsize,
}

impl Client {
    /// Connects to the first bootstrap server that responds.
    pub fn connect(config: ClientConfig) -> BoxFuture<'static, Result<Client, Error>> {
        Box::pin(async move {
            let servers = parse_servers(&config.bootstrap_servers);
            let config = Arc::new(config);
            let bootstrap = connect_any(&servers, &config).await?;
            Ok(Client(Arc::new(Inner {
                config,
                bootstrap: Arc::new(bootstrap).into(),
                bootstrapped_at: Mutex::new(Instant::now()),
                addresses: Mutex::new(servers.into_iter().collect()),
                brokers: Mutex::default(),
                metadata: Mutex::default(),
                unresolved_mutations: AtomicUsize::new(0),
            })))
        })
    }

    pub fn config(&self) -> &ClientConfig {
        &self.0.config
    }

    /// The bootstrap connection. After a failure it moves to any known broker.
    pub fn any_broker(&self) -> BoxFuture<'_, Result<Arc<Connection>, Error>> {
        Box::pin(async move {
            let mut connection = self.0.bootstrap.lock().await;
            if !connection.is_usable() {
                *connection = Arc::new(connect_any(&self.candidates(), &self.0.config).await?);
                *self.0.bootstrapped_at.lock() = Instant::now();
            }
            Ok(connection.clone())
        })
    }

    /// Makes `broker` the one that [`Client::any_broker`] returns, until that connection fails.
    pub async fn move_bootstrap(&self, broker: &Broker) -> Result<(), Error> {
        let connection = self.dedicated(broker).connection().await?;
        *self.0.bootstrapped_at.lock() = Instant::now();
        *self.0.bootstrap.lock().await = connection;
        Ok(())
    }

    /// When the newest shared connection was opened. Every response so far came from a process that ran at or before
    /// that time, so a restart of the cluster advances it.
    pub fn connected_at(&self) -> Instant {
        let bootstrapped_at = *self.0.bootstrapped_at.lock();
        self.0.brokers.lock().values().filter_map(BrokerClient::connected_at).fold(bootstrapped_at, Instant::max)
    }

    /// The known addresses. Those of brokers that hang come last.
    fn candidates(&self) -> Vec<String> {
        let brokers = self.0.brokers.lock();
        let hanging = brokers.values().filter(|shared| shared.recent_timeout().is_some());
        let hanging: BTreeSet<String> = hanging.map(|shared| shared.broker().address()).collect();
        drop(brokers);

        let mut addresses: Vec<String> = self.0.addresses.lock().iter().cloned().collect();
        addresses.sort_by_key(|address| hanging.contains(address));
        addresses
    }

    /// The shared connection to a broker.
    pub fn broker(&self, broker: &Broker) -> BrokerClient {
        let mut brokers = self.0.brokers.lock();
        let shared = brokers.entry(broker.id).or_insert_with(|| self.dedicated(broker));
        if shared.broker() != broker {
            *shared = self.dedicated(broker);
        }
        shared.clone()
    }

    /// A separate connection, for requests that the broker may hold: on the shared one they would delay all others.
    pub fn dedicated(&self, broker: &Broker) -> BrokerClient {
        BrokerClient::new(broker, self.0.config.clone())
    }

    /// As [`Client::dedicated`], for requests that may outlast the configured timeout.
    pub fn dedicated_with_timeout(&self, broker: &Broker, request_timeout: Duration) -> BrokerClient {
        BrokerClient::new(broker, Arc::new(ClientConfig { request_timeout, ..self.config().clone() }))
    }

    /// Sends a request that is safe to repeat to any broker. Retries once, on a new connection, after an I/O error.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        match self.any_broker().await?.send(request).await {
            Err(error) if matches!(error.request_error(), Some(ClientError::Io(_))) => {}
            result => return result,
        }
        self.any_broker().await?.send(request).await
    }

    /// Sends a mutation to the active controller, through any broker (KIP-590). Never retries.
    ///
    /// # Errors
    /// [`Error::Indeterminate`] if the response is lost.
    pub async fn mutate<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        self.mutate_on(&*self.any_broker().await?, request).await
    }

    /// As [`Client::mutate`], for a mutation that a given broker must handle.
    pub async fn mutate_at<R: Request>(&self, broker: &Broker, request: &R) -> Result<R::Response, Error> {
        self.mutate_on(&*self.broker(broker).connection().await?, request).await
    }

    pub(crate) async fn mutate_on<R: Request>(&self, via: &Connection, request: &R) -> Result<R::Response, Error> {
        // No drop guard: a cancelled mutation stays unresolved.
        self.0.unresolved_mutations.fetch_add(1, Ordering::Relaxed);
        let result = via.send(request).await;
        self.0.unresolved_mutations.fetch_sub(1, Ordering::Relaxed);
        result.map_err(Error::into_indeterminate)
    }

    /// Whether a mutation is in flight, or was cancelled in flight, so that no caller has learned its outcome.
    pub fn has_unresolved_mutation(&self) -> bool {
        self.0.unresolved_mutations.load(Ordering::Relaxed) > 0
    }

    /// Fetches the metadata of these topics, or of all for `None`, and updates the cache. Never creates a topic.
    pub fn metadata<'a>(&'a self, topics: Option<&'a [String]>) -> BoxFuture<'a, Result<MetadataResponse, Error>> {
        Box::pin(async move {
            let topics = topics.map(|names| {
                names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name)))).collect()
            });
            let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
            let response = self.send(&request).await?;
            check("topics", response.error_code, None)?;
            self.0.addresses.lock().extend(response.brokers.iter().map(|broker| Broker::from(broker).address()));
            self.0.metadata.lock().update(&response, request.topics.is_none());
            Ok(response)
        })
    }

    /// As [`Client::metadata`], sorted by name. No names means all topics except the internal ones.
    ///
    /// # Errors
    /// The error of the first topic that is unknown or not authorized.
    pub async fn topics(&self, names: &[String]) -> Result<MetadataResponse, Error> {
        let mut metadata = self.metadata((!names.is_empty()).then_some(names)).await?;
        metadata.topics.retain(|topic| !names.is_empty() || !topic.is_internal);
        metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));
        for topic in &metadata.topics {
            check(&format!("topic {}", name_of(topic)), topic.error_code, None)?;
        }
        Ok(metadata)
    }

    /// As [`Client::topics`], during a failover. It gives up early, so that the next call asks another broker.
    pub(crate) async fn refresh_leaders(&self, names: &[String]) -> Result<MetadataResponse, Error> {
        within(self.config().request_timeout / REFRESHES_PER_TIMEOUT, self.topics(names)).await?
    }

    /// Fetches the unfenced brokers, sorted by id.
    pub async fn brokers(&self) -> Result<Vec<Broker>, Error> {
        let mut brokers: Vec<Broker> = self.metadata(Some(&[])).await?.brokers.iter().map(Broker::from).collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(brokers)
    }

    /// The partition's leader according to the cache. [`Client::metadata`] refreshes it.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<Broker> {
        self.0.metadata.lock().leader(topic, partition).cloned()
    }

    /// The topic's partition count according to the cache.
    pub fn partition_count(&self, topic: &str) -> Option<i32> {
        self.0.metadata.lock().partition_count(topic)
    }
}
