//! What links need from the broker that runs them.

use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_client::Connection;
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::link::LinkCommand;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, NodeId, Reply};
use millrace_replica::ReplicaManager;
use tokio::sync::watch;

pub trait Host: Send + Sync {
    fn replicas(&self) -> &ReplicaManager;

    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// Resolves once [`Host::images`] shows the result.
    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>>;

    /// Connects to a broker of this cluster, which may be this one, with a node's rights.
    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, String>>;

    fn settings(&self) -> HostSettings;

    /// Wall-clock time.
    fn now_ms(&self) -> i64;
}

/// The current values of the broker's settings.
pub struct HostSettings {
    pub topic_defaults: BrokerDefaults,
    /// `default.replication.factor`
    pub replication_factor: i16,
    /// `memory.limit`, in bytes.
    pub memory_limit: u64,
    /// `secrets.keys.location`
    pub key_file: Option<PathBuf>,
    /// Whether ACLs are enforced.
    pub has_authorizer: bool,
}

impl dyn Host + '_ {
    pub(crate) fn id(&self) -> NodeId {
        self.replicas().node_id()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.images().borrow().clone()
    }

    pub(crate) async fn change_link(
        &self,
        link: u64,
        command: LinkCommand,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        match self.submit(Command::Link { link, command, validate_only }).await? {
            Reply::Link(result) => result,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }
}
