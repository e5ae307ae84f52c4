//! Keeps a cluster's brokers running, and advances its operation.

use std::time::Duration;

use futures::future::try_join_all;

use super::operation::{Action, Kind, Operation, StepStatus};
use super::record::{Cluster, Node};
use super::service::Clusters;
use super::steps::{self, Progress};
use crate::error::{Error, Result};
use crate::process::now_ms;
use crate::reconciler::{Next, Workload};
use crate::store::Store;

/// The data is about to be deleted, so a clean shutdown is worth little.
const DELETE_GRACE: Duration = Duration::from_millis(200);
/// After a failed reboot, the operator has this long for an update, which the next attempt would block.
const REBOOT_PAUSE_MS: u64 = 5 * 60_000;

impl Workload for Clusters {
    type Record = Cluster;

    fn store(&self) -> &Store<Cluster> {
        &self.store
    }

    async fn reconcile(&self, name: &str, cluster: Cluster) -> Result<Next> {
        if cluster.deleting {
            if !self.stop_all(&cluster).await? {
                let waits_for = Some("Kubernetes has not stopped all pods yet".to_owned());
                return self.store.set(name, |cluster| cluster.waits_for = waits_for).map(|()| Next::Soon);
            }

            self.supervisor().delete_cluster(&cluster).await?;
            self.delete_bucket(&cluster).await?;
            return self.store.remove(name).await.map(|()| Next::Later);
        }
        if cluster.failure().is_some() {
            return Ok(Next::Later);
        }

        let current = cluster.operation().and_then(|operation| Some((operation, operation.step()?)));
        let leaving = current.filter(|(_, step)| step.baseline.is_some()).map(|(_, step)| step.action);
        let staying: Vec<&Node> = cluster.all_nodes().filter(|node| leaving != Some(Action::Remove(node.id))).collect();
        let can_fail = current.is_some_and(|(operation, _)| operation.error.is_none())
            && leaving.is_none_or(|it| !matches!(it, Action::Remove(_)));
        let refusal = match self.supervisor().ensure_running(&cluster, &staying).await {
            Err(Error::Invalid(cause)) if can_fail => Some(cause),
            result => result.map(|()| None)?,
        };

        let Some((operation, step)) = current else {
            let problem = self.probe_all(&cluster, "startedz").await?;
            let outdated = self.with_other_keys(&cluster)?;
            if problem.is_none() && !outdated.is_empty() && !has_failed_reboot(&cluster) {
                tracing::info!("rebooting the brokers of cluster {name}, because they use another key file");
                let spec = cluster.spec.clone();
                self.store.update(name, |cluster| cluster.begin(Kind::RebootNode, spec, &outdated, [].into()))?;
                return Ok(Next::Soon);
            }

            let other_keys = outdated.first().map(|id| format!("broker {id} uses a former key file until it reboots"));
            let problem = problem.or(other_keys);
            let next = if problem.is_some() { Next::Soon } else { Next::Later };
            return self.store.set(name, |cluster| cluster.waits_for = problem).map(|()| next);
        };

        let outcome = match refusal {
            Some(cause) => Ok(Progress::Failed(cause)),
            None => steps::run(self, &cluster, operation, step).await,
        };
        let progress = match outcome {
            Err(Error::Invalid(cause)) => Progress::Failed(cause),
            progress => progress?,
        };
        if matches!(progress, Progress::Failed(_)) && cluster.is_creating() {
            self.stop_all(&cluster).await?;
        }

        let is_failed = matches!(progress, Progress::Failed(_));
        let restarted = if is_failed { self.started_since(&cluster, operation.created_ms)? } else { Vec::new() };
        self.store.set(name, |cluster| record(cluster, progress, &restarted))?;
        Ok(Next::Soon)
    }

    fn blocked(cluster: &mut Cluster, cause: Option<String>) {
        cluster.error = cause;
    }
}

impl Clusters {
    /// The brokers that use a former `--keys` file.
    fn with_other_keys(&self, cluster: &Cluster) -> Result<Vec<i32>> {
        let mut outdated = Vec::new();
        for node in &cluster.nodes {
            if self.supervisor().has_other_keys(cluster, node)? {
                outdated.push(node.id);
            }
        }
        Ok(outdated)
    }

    fn started_since(&self, cluster: &Cluster, since_ms: u64) -> Result<Vec<i32>> {
        let mut started = Vec::new();
        for node in cluster.all_nodes() {
            if self.supervisor().status(cluster, node)?.started_ms.is_some_and(|ms| ms >= since_ms) {
                started.push(node.id);
            }
        }
        Ok(started)
    }

    /// Returns whether all nodes have exited.
    async fn stop_all(&self, cluster: &Cluster) -> Result<bool> {
        let supervisor = self.supervisor();
        let exited = try_join_all(cluster.all_nodes().map(|node| supervisor.stop(cluster, node, DELETE_GRACE))).await?;
        Ok(!exited.contains(&false))
    }
}

fn has_failed_reboot(cluster: &Cluster) -> bool {
    let failed = cluster.operations.last().filter(|last| last.kind == Kind::RebootNode && last.error.is_some());
    failed.and_then(|failed| failed.ended_ms).is_some_and(|ms| now_ms().saturating_sub(ms) < REBOOT_PAUSE_MS)
}

fn record(cluster: &mut Cluster, progress: Progress, restarted: &[i32]) {
    let mark = |status, baseline: Option<u64>| {
        move |operation: &mut Operation| {
            if let Some(step) = operation.step_mut() {
                step.status = status;
                step.started_ms.get_or_insert_with(now_ms);
                step.baseline = baseline.or(step.baseline);
            }
        }
    };

    match progress {
        Progress::Done => cluster.advance(mark(StepStatus::Completed, None)),
        Progress::Baseline(baseline) => cluster.advance(mark(StepStatus::InProgress, Some(baseline))),
        Progress::Waiting(what) => {
            cluster.advance(mark(StepStatus::InProgress, None));
            cluster.waits_for = Some(what);
        }
        Progress::Failed(cause) => {
            let added: Vec<i32> = cluster.added_nodes().iter().rev().map(|node| node.id).collect();
            cluster.advance(|operation| operation.fail(cause, &added, restarted));
        }
    }
}
