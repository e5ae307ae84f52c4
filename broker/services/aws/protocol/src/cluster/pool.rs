//! Connections to the brokers. A broker serves a connection in order, so each request takes one for itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use millrace_client::Connection;
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

const MAX_IDLE_PER_BROKER: usize = 256;
/// A write on a connection that the broker has closed has an unknown outcome, so connections are dropped well before that.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

/// A read returns at least one batch, whose size is unknown beforehand, so reads are bounded by their number.
const MAX_READS_PER_BROKER: usize = 8;

/// The broker that hosts the front end.
pub trait Node: Send + Sync {
    fn id(&self) -> NodeId;

    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// Resolves once [`Node::images`] shows the result.
    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>>;

    /// Resolves once [`Node::images`] is known to be current, and so not while the controllers are unreachable.
    fn confirm_current(&self) -> BoxFuture<'_, ()>;

    /// Connects to a broker, which may be this one, with the client id of front ends.
    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, String>>;

    /// The current `aws.remote.storage.enable`.
    fn tiers_streams(&self) -> bool {
        false
    }

    /// The settings of a topic without overrides.
    fn topic_defaults(&self) -> BrokerDefaults {
        BrokerDefaults::default()
    }
}

struct Idle {
    connection: Connection,
    broker_epoch: i64,
    since: Instant,
}

pub struct Pool {
    pub node: Arc<dyn Node>,
    /// Oldest first.
    idle: Mutex<BTreeMap<NodeId, Vec<Idle>>>,
    reads: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

impl Pool {
    pub fn new(node: Arc<dyn Node>) -> Pool {
        Pool { node, idle: Mutex::default(), reads: Mutex::default() }
    }

    pub async fn admit_read(&self, broker: NodeId) -> Option<OwnedSemaphorePermit> {
        let reads =
            self.reads.lock().entry(broker).or_insert_with(|| Arc::new(Semaphore::new(MAX_READS_PER_BROKER))).clone();
        reads.acquire_owned().await.ok()
    }

    pub async fn take(&self, broker: NodeId, broker_epoch: i64) -> Result<Connection, String> {
        let reusable = self.idle.lock().get_mut(&broker).and_then(|idle| {
            let is_stale = |idle: &Idle| idle.broker_epoch < broker_epoch || idle.since.elapsed() > MAX_IDLE_TIME;
            idle.drain(..idle.partition_point(is_stale));
            idle.pop()
        });
        match reusable {
            Some(idle) => Ok(idle.connection),
            None => self.node.connect(broker).await,
        }
    }

    /// A failed connection suggests that the broker is down, so its others are dropped too.
    pub fn give_back(&self, broker: NodeId, broker_epoch: i64, connection: Connection) {
        let mut all = self.idle.lock();
        let idle = all.entry(broker).or_default();
        if !connection.is_usable() {
            idle.clear();
        } else if idle.len() < MAX_IDLE_PER_BROKER {
            idle.push(Idle { connection, broker_epoch, since: Instant::now() });
        }
    }
}
