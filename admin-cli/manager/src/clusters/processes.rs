//! Runs nodes on the manager's machine, as processes or in Docker.

use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;

use super::bucket::Bucket;
use super::driver::{Broker, SETTINGS_FILE};
use super::operation::Step;
use super::properties;
use super::record::{Cluster, Node};
use super::service::Clusters;
use super::spec::Listener;
use super::supervisor::{NodeStatus, Supervisor};
use crate::error::Result;
use crate::files;
use crate::process::{Launch, Process};
use crate::settings::Settings;

/// A broker that exits this often in a row fails the step that starts it.
const MAX_START_FAILURES: u32 = 3;

pub struct Processes<'a>(pub &'a Clusters);

fn container_name(cluster: &Cluster, node: &Node) -> String {
    format!("millrace-{}-{}-{}", cluster.meta.name, node.id, cluster.meta.id())
}

impl Processes<'_> {
    fn process(&self, cluster: &Cluster, node: &Node) -> Process {
        Process::at(self.0.node_dir(cluster, node.id))
    }

    /// Starts a node unless it is running or backing off.
    async fn start(&self, cluster: &Cluster, node: &Node) -> Result<()> {
        let process = self.process(cluster, node);
        if !process.observe()?.is_due() {
            return Ok(());
        }

        cluster.driver.remove_container(&container_name(cluster, node)).await?;
        process.ensure_running(|| self.launch(cluster, node)).map(drop)
    }

    /// Writes the node's files.
    fn launch(&self, cluster: &Cluster, node: &Node) -> Result<Launch> {
        let clusters = self.0;
        let dir = clusters.node_dir(cluster, node.id);
        let bucket = clusters.bucket_of(cluster, node)?;
        let bucket_dir = bucket.as_ref().and_then(Bucket::directory);
        bucket_dir.as_deref().map(files::create_dir).transpose()?;

        let named = properties::Files {
            dir: &clusters.dir(cluster),
            node_dir: Path::new(""),
            keys: &clusters.keys,
            bucket: bucket.as_ref(),
        };
        let settings = properties::node(cluster, node, &named, clusters.operator_settings()?)?;
        if let Some(authorities) = clusters.client_authorities(cluster)? {
            files::write(&dir.join(properties::CLIENT_AUTHORITIES_FILE), authorities)?;
        }
        files::write(&dir.join(SETTINGS_FILE), settings.to_file())?;
        clusters.write_admin_file(cluster)?;

        Ok(cluster.driver.launch(&Broker {
            name: &container_name(cluster, node),
            dir: &dir,
            cluster_arn: &cluster.meta.arn,
            keys: &clusters.keys,
            bucket_dir: bucket_dir.as_deref(),
            http_address: &cluster.http_address(node),
            instance_bytes: cluster.goal().instance_bytes()?,
        }))
    }
}

#[async_trait]
impl Supervisor for Processes<'_> {
    async fn ensure_running(&self, cluster: &Cluster, nodes: &[&Node]) -> Result<()> {
        for node in nodes {
            self.start(cluster, node).await?;
        }
        Ok(())
    }

    fn has_other_keys(&self, cluster: &Cluster, node: &Node) -> Result<bool> {
        let settings = Settings::read_if_exists(&self.0.node_dir(cluster, node.id).join(SETTINGS_FILE))?;
        let has_iam = cluster.spec.listeners().contains(&Listener::Iam);
        Ok(has_iam && settings.get(properties::KEYS_LOCATION).is_some_and(|path| Path::new(path) != self.0.keys))
    }

    fn status(&self, cluster: &Cluster, node: &Node) -> Result<NodeStatus> {
        let status = self.process(cluster, node).status()?;
        let pid = status.pid();
        let cause = status.last_exit.map(|exit| exit.cause);

        Ok(NodeStatus {
            incarnation: Some(status.started_ms),
            started_ms: Some(status.started_ms),
            is_current: true,
            pid,
            http_address: pid.map(|_| cluster.http_address(node)),
            problem: cause.as_ref().filter(|_| status.failures > 0).map(|cause| format!("{cause}, and is restarting")),
            start_failure: cause.clone().filter(|_| status.failures >= MAX_START_FAILURES),
            last_exit: cause,
            ..NodeStatus::default()
        })
    }

    async fn prepare(&self, _: &Cluster, _: &Node, _: &Step) -> Result<Option<String>> {
        Ok(None)
    }

    async fn restart(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool> {
        self.stop(cluster, node, grace).await?;
        self.start(cluster, node).await.map(|()| true)
    }

    async fn stop(&self, cluster: &Cluster, node: &Node, grace: Duration) -> Result<bool> {
        cluster.driver.stop(&container_name(cluster, node), &self.process(cluster, node), grace).await?;
        Ok(true)
    }

    async fn delete_node(&self, cluster: &Cluster, node: &Node) -> Result<()> {
        let dir = self.0.node_dir(cluster, node.id);
        files::blocking(move || files::remove_dir(&dir)).await
    }

    async fn delete_cluster(&self, _: &Cluster) -> Result<()> {
        Ok(())
    }

    async fn log(&self, cluster: &Cluster, node: &Node, lines: usize) -> Result<Vec<String>> {
        self.process(cluster, node).tail(lines)
    }
}
