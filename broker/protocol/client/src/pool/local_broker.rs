//! What links and services need from the broker that runs them.

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use tokio::sync::watch;

use crate::call_error::CallError;
use crate::connection::Connection;

pub trait LocalBroker: Send + Sync {
    fn id(&self) -> NodeId;

    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// Resolves once [`LocalBroker::images`] shows the result.
    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>>;

    /// Connects to a broker of this cluster, which may be this one, with a node's rights.
    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, CallError>>;

    fn image(&self) -> Arc<Image> {
        self.images().borrow().clone()
    }
}
