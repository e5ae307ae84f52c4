//! The paths and signatures of earlier releases.

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_client::pool::LocalBroker;
use millrace_client::{CallError, Connection};
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use millrace_replica::ReplicaManager;
use tokio::sync::watch;

use crate::host::{HostSettings, LinkHost};
use crate::links::Links;

pub trait Host: Send + Sync {
    fn replicas(&self) -> &ReplicaManager;

    fn images(&self) -> watch::Receiver<Arc<Image>>;

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>>;

    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, String>>;

    fn settings(&self) -> HostSettings;

    fn now_ms(&self) -> i64;
}

#[doc(hidden)]
impl Links {
    pub fn new(host: Arc<dyn Host>) -> Arc<Links> {
        Links::with_host(Arc::new(Adapter(host)))
    }
}

struct Adapter(Arc<dyn Host>);

impl LocalBroker for Adapter {
    fn id(&self) -> NodeId {
        self.0.replicas().node_id()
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

impl LinkHost for Adapter {
    fn replicas(&self) -> &ReplicaManager {
        self.0.replicas()
    }

    fn settings(&self) -> HostSettings {
        self.0.settings()
    }

    fn now_ms(&self) -> i64 {
        self.0.now_ms()
    }
}
