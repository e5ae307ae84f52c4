//! Selects the supervisor, and checks the health of nodes.

use super::pods::Pods;
use super::processes::Processes;
use super::record::{Cluster, Node};
use super::service::Clusters;
use super::supervisor::Supervisor;
use crate::error::Result;

impl Clusters {
    pub(super) fn supervisor(&self) -> Box<dyn Supervisor + '_> {
        match &self.kubernetes {
            Some(kubernetes) => Box::new(Pods { clusters: self, kubernetes }),
            None => Box::new(Processes(self)),
        }
    }

    /// Asks a node's health endpoint, such as `readyz`. Returns the problem if there is one.
    pub(super) async fn probe(&self, cluster: &Cluster, node: &Node, endpoint: &str) -> Result<Option<String>> {
        let status = self.supervisor().status(cluster, node)?;
        let response = match &status.http_address {
            Some(address) => self.http.get(format!("http://{address}/{endpoint}")).send().await.ok(),
            None => None,
        };

        let problem = match (response, status.problem) {
            (Some(response), _) if response.status().is_success() => return Ok(None),
            (_, Some(problem)) => problem,
            (Some(response), None) => format!("is not ready: {}", response.text().await.unwrap_or_default().trim()),
            (None, None) => "does not respond yet".to_owned(),
        };
        Ok(Some(format!("{} {} {problem}", node.role(), node.id)))
    }

    /// The nodes whose pods Kubernetes is known to see as unready.
    pub(super) fn unready_pods(&self, cluster: &Cluster) -> Vec<i32> {
        let mut unready = Vec::new();
        for node in cluster.all_nodes() {
            if self.supervisor().status(cluster, node).is_ok_and(|status| status.pod.is_some() && !status.is_ready) {
                unready.push(node.id);
            }
        }
        unready
    }

    /// The first problem among the nodes; see [`Clusters::probe`].
    pub(super) async fn probe_all(&self, cluster: &Cluster, endpoint: &str) -> Result<Option<String>> {
        let probes = cluster.all_nodes().map(|node| self.probe(cluster, node, endpoint));
        Ok(futures::future::try_join_all(probes).await?.into_iter().flatten().next())
    }
}
