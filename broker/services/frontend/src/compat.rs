//! The paths and signatures of earlier releases.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_client::pool::LocalBroker;
use millrace_client::position::Position;
use millrace_client::{CallError, Connection};
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use tokio::sync::watch;

use crate::cluster::{Cluster, ClusterError};
use crate::host::Host;

pub trait Node: Send + Sync {
    fn id(&self) -> NodeId;

    fn images(&self) -> watch::Receiver<Arc<Image>>;

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>>;

    fn confirm_current(&self) -> BoxFuture<'_, ()>;

    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, String>>;

    fn tiers_streams(&self) -> bool {
        false
    }

    fn topic_defaults(&self) -> BrokerDefaults {
        BrokerDefaults::default()
    }
}

#[doc(hidden)]
impl Cluster {
    pub fn new(node: Arc<dyn Node>, replication_factor: usize) -> Cluster {
        Cluster::with_host(Arc::new(Adapter(node)), replication_factor)
    }
}

struct Adapter(Arc<dyn Node>);

impl LocalBroker for Adapter {
    fn id(&self) -> NodeId {
        self.0.id()
    }

    fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.0.images()
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>> {
        self.0.submit(command)
    }

    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, CallError>> {
        Box::pin(async move { self.0.connect(broker).await.map_err(CallError::Unavailable) })
    }
}

impl Host for Adapter {
    fn confirm_current(&self) -> BoxFuture<'_, ()> {
        self.0.confirm_current()
    }

    fn tiers_streams(&self) -> bool {
        self.0.tiers_streams()
    }

    fn topic_defaults(&self) -> BrokerDefaults {
        self.0.topic_defaults()
    }
}

impl Cluster {
    #[doc(hidden)]
    pub async fn committed_offsets(&self, group: &str, topic: &str) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let positions = self.committed_positions(group, topic).await?;
        Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
    }

    #[doc(hidden)]
    pub async fn commit_offsets(
        &self,
        group: &str,
        topic: &str,
        offsets: BTreeMap<i32, i64>,
    ) -> Result<(), ClusterError> {
        let positions = offsets.into_iter().map(|(partition, offset)| (partition, Position { offset, epoch: None }));
        self.commit_positions(group, topic, positions.collect()).await
    }
}
