//! Runs nodes on Kubernetes. Each is a StatefulSet of one pod, so it has its own zone and settings, and never runs
//! twice. Kubernetes restarts a node that fails. Only the manager restarts one for a change.

mod claim;
mod network;
mod program;

use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};

use super::operation::Step;
use super::record::{Cluster, Node};
use super::service::Clusters;
use super::supervisor::{NodeStatus, Supervisor};
use crate::error::{Result, ensure};
use crate::files;
use crate::kubernetes::{Kubernetes, PodState};
use crate::process::now_ms;

pub struct Pods<'a> {
    pub clusters: &'a Clusters,
    pub kubernetes: &'a Kubernetes,
}

impl Pods<'_> {
    async fn apply(&self, cluster: &Cluster, node: &Node) -> Result<()> {
        if lacks_address(cluster, node) {
            return Ok(());
        }

        self.kubernetes.create_if_absent(&claim::new(cluster.site()?, node, cluster.goal())).await?;
        let program = program::of(self.clusters, &self.kubernetes.config, cluster, node)?;
        self.kubernetes.run_single(&program, false).await
    }

    fn pod(&self, cluster: &Cluster, node: &Node) -> Result<Option<PodState>> {
        let site = cluster.site()?;
        let program = site.program(node.id);
        Ok(self.kubernetes.pods(&site.name).into_iter().find(|pod| pod.program == program))
    }

    /// A broker with a full volume is unready until its own resize, so the disruption budget would never allow the
    /// resizes before it.
    fn precedes_an_unready_resize(&self, cluster: &Cluster) -> Result<bool> {
        let Some(operation) = cluster.operation() else { return Ok(false) };
        for node in cluster.nodes.iter().filter(|node| operation.resizes_later(node.id)) {
            if self.pod(cluster, node)?.is_some_and(|pod| !pod.is_ready) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn lacks_address(cluster: &Cluster, node: &Node) -> bool {
    cluster.goal().is_public() && node.is_broker() && node.public_host.is_none()
}

#[async_trait]
impl Supervisor for Pods<'_> {
    async fn ensure_running(&self, cluster: &Cluster, nodes: &[&Node]) -> Result<()> {
        let site = cluster.site()?;
        self.clusters.write_admin_file(cluster)?;

        // One refused object must not keep the other nodes from being repaired.
        let mut results = vec![network::apply_shared(self.clusters, self.kubernetes, cluster).await];
        // A rollback is about to remove the added brokers, so only those that exist keep running.
        let is_rolling_back = cluster.operation().is_some_and(|operation| operation.error.is_some());
        for node in nodes.iter().filter(|node| !is_rolling_back || !cluster.added_nodes().contains(node)) {
            results.push(network::follow_public_access(self.clusters, self.kubernetes, cluster, node).await);
            results.push(self.apply(&cluster.as_seen_by(node), node).await);
        }

        self.kubernetes.observe(&site.name).await?;
        results.into_iter().collect()
    }

    fn has_other_keys(&self, _: &Cluster, _: &Node) -> Result<bool> {
        Ok(false)
    }

    fn status(&self, cluster: &Cluster, node: &Node) -> Result<NodeStatus> {
        let timeout_ms = self.kubernetes.config.start_timeout_ms();
        let Some(pod) = self.pod(cluster, node)? else {
            let program = cluster.site()?.program(node.id);
            let problem = if lacks_address(cluster, node) {
                format!("waits for the address of Service {}", network::public_name(&program))
            } else {
                format!("has no pod; `kubectl events --for statefulset/{program}` says why")
            };

            let start_failure = self.kubernetes.is_overdue(&program).then(|| problem.clone());
            return Ok(NodeStatus { is_current: true, problem: Some(problem), start_failure, ..NodeStatus::default() });
        };

        let digits: String = pod.uid.chars().filter(char::is_ascii_hexdigit).take(u64::BITS as usize / 4).collect();
        Ok(NodeStatus {
            incarnation: u64::from_str_radix(&digits, 16).ok(),
            started_ms: None,
            is_current: pod.is_current,
            pid: None,
            http_address: pod.ip.map(|ip| SocketAddr::new(ip, node.http_port).to_string()),
            is_ready: pod.is_ready,
            problem: pod.problem(),
            start_failure: pod.start_failure(timeout_ms),
            last_exit: pod.last_exit.map(|exit| exit.cause),
            pod: Some(pod.name),
        })
    }

    async fn prepare(&self, cluster: &Cluster, node: &Node, step: &Step) -> Result<Option<String>> {
        let site = cluster.site()?;
        let waits_for = if lacks_address(cluster, node) {
            Some(format!("Service {} has no address", network::public_name(&site.program(node.id))))
        } else {
            claim::grow(self.kubernetes, site, node, cluster.goal()).await?
        };

        let Some(what) = waits_for else { return Ok(None) };

        let config = &self.kubernetes.config;
        let waited_ms = step.started_ms.map_or(0, |started_ms| now_ms().saturating_sub(started_ms));
        ensure!(waited_ms <= config.start_timeout_ms(), "{what} after {} s", config.start_timeout_seconds);
        Ok(Some(what))
    }

    async fn restart(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool> {
        let obeys_budget = !self.precedes_an_unready_resize(cluster)?;
        match self.pod(cluster, node)? {
            // The drain of a machine may be evicting another node.
            Some(pod) if pod.is_ready && obeys_budget => self.kubernetes.evict(&pod, grace).await,
            Some(pod) => self.kubernetes.delete_pod(&pod, grace).await.map(|()| true),
            None => Ok(true),
        }
    }

    async fn stop(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool> {
        let site = cluster.site()?;
        self.kubernetes.stop(&site.program(node.id)).await?;
        self.kubernetes.observe(&site.name).await?;

        let Some(pod) = self.pod(cluster, node)? else { return Ok(true) };
        self.kubernetes.delete_pod(&pod, grace).await.map(|()| false)
    }

    async fn delete_node(&self, cluster: &Cluster, node: &Node) -> Result<()> {
        let program = cluster.site()?.program(node.id);
        self.kubernetes.delete::<Service>(&network::public_name(&program)).await?;
        self.kubernetes.delete::<PersistentVolumeClaim>(&program).await?;
        files::remove_dir(&self.clusters.node_dir(cluster, node.id))
    }

    async fn delete_cluster(&self, cluster: &Cluster) -> Result<()> {
        for node in cluster.all_nodes() {
            self.delete_node(cluster, node).await?;
        }
        network::delete_shared(self.kubernetes, cluster.site()?).await
    }

    async fn log(&self, cluster: &Cluster, node: &Node, lines: usize) -> Result<Vec<String>> {
        let Some(pod) = self.pod(cluster, node)? else { return Ok(Vec::new()) };
        self.kubernetes.log(&pod.name, lines).await
    }
}
