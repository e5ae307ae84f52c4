//! What the steps of an operation need from the place where nodes run.

use std::time::Duration;

use async_trait::async_trait;

use super::operation::Step;
use super::record::{Cluster, Node};
use crate::error::Result;

#[derive(Debug, Default)]
pub struct NodeStatus {
    /// Changes when [`Supervisor::restart`] has taken effect: a process's start time, or a part of a pod's UID.
    /// `None` without a pod.
    pub incarnation: Option<u64>,
    /// When its process started. `None` on Kubernetes, where a node keeps its settings until its turn.
    pub started_ms: Option<u64>,
    /// False if it may have started with older settings.
    pub is_current: bool,
    pub pid: Option<u32>,
    pub pod: Option<String>,
    /// Of its health endpoints. `None` unless it is running.
    pub http_address: Option<String>,
    /// Whether Kubernetes sees it as ready. It may be, although the manager cannot reach it.
    pub is_ready: bool,
    pub last_exit: Option<String>,
    /// Why it is not running, if that is known. This and the next field continue the node's name.
    pub problem: Option<String>,
    /// Why it is not expected to start.
    pub start_failure: Option<String>,
}

/// Each method can be repeated.
#[async_trait]
pub trait Supervisor: Send + Sync {
    /// Starts those of `nodes` that are not running, with the current settings, and updates their status.
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] if the settings will not be accepted.
    async fn ensure_running(&self, cluster: &Cluster, nodes: &[&Node]) -> Result<()>;

    /// Whether it accepts the keys of another file than the manager does.
    fn has_other_keys(&self, cluster: &Cluster, node: &Node) -> Result<bool>;

    fn status(&self, cluster: &Cluster, node: &Node) -> Result<NodeStatus>;

    /// Provides what a node needs before `step` restarts it. Returns what it still waits for.
    async fn prepare(&self, cluster: &Cluster, node: &Node, step: &Step) -> Result<Option<String>>;

    /// Stops a node, and kills it after `grace`. It starts again. Returns false if the disruption budget forbids it.
    async fn restart(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool>;

    /// Stops a node for good, and keeps its data. Returns whether it has exited.
    async fn stop(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool>;

    /// Deletes the data of a stopped node.
    async fn delete_node(&self, cluster: &Cluster, node: &Node) -> Result<()>;

    /// Deletes what a stopped cluster has outside its directory, except for its tiered storage.
    async fn delete_cluster(&self, cluster: &Cluster) -> Result<()>;

    async fn log(&self, cluster: &Cluster, node: &Node, lines: usize) -> Result<Vec<String>>;
}
