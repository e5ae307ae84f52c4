//! Performs the steps of an operation. Each is called until it is done, and again after a manager restart.

use std::time::Duration;

use millrace_admin::stop_check::Cause;
use millrace_wire::extensions::{AlterOperationsRequest, operation_action};

use super::admin::Admin;
use super::operation::{Action, Kind, Operation, Step};
use super::record::{Cluster, Node};
use super::service::Clusters;
use crate::error::{Result, ensure};
use crate::process::now_ms;
use crate::settings::Settings;

/// A broker gets this long to transfer its leaderships.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(60);
/// An operation that cannot restart its first broker for this long fails, because it may block the update that helps.
const MAX_FIRST_WAIT_MS: u64 = 10 * 60_000;
/// The default of `millrace broker drain`.
const DRAIN_BYTES_PER_SECOND: i64 = 25_000_000;
/// A cluster refuses an empty revision, so it gets one with a setting that it ignores.
const NO_SETTINGS: &str = "zookeeper.connection.timeout.ms=18000";

pub enum Progress {
    Done,
    Waiting(String),
    /// The step may act once this is stored as [`Step::baseline`].
    Baseline(u64),
    Failed(String),
}

/// # Errors
/// [`crate::Error::Invalid`] fails the step. Other errors are retried.
pub async fn run(clusters: &Clusters, cluster: &Cluster, operation: &Operation, step: &Step) -> Result<Progress> {
    let spec = operation.goal();
    match step.action {
        Action::Start => start(clusters, cluster, operation.kind).await,
        Action::Restart(id) | Action::Resize(id) => {
            restart(clusters, cluster, cluster.node(id)?, operation, step).await
        }
        Action::Configure => {
            let Some(info) = &spec.configuration_info else { return Ok(Progress::Done) };
            let (name, properties) = clusters.revision(info)?;
            let admin = clusters.admin(cluster).await?;
            let is_empty = Settings::parse(properties.as_bytes())?.0.is_empty();
            let number = admin.revision(&name, if is_empty { NO_SETTINGS } else { &properties }).await?;
            let target = format!("{name}:{number}");
            if step.baseline.is_none() && admin.applied_revision().await?.as_ref() == Some(&target) {
                return Ok(Progress::Done);
            }
            let request = AlterOperationsRequest { configuration: name, ..request(operation_action::APPLY, number) };
            follow(&admin, step, &target, &request).await
        }
        Action::SetMetrics => {
            let settings = [("metrics.level", spec.metrics_level()), ("metrics.names", spec.metrics_names())];
            clusters.admin(cluster).await?.set_defaults(&settings).await.map(|()| Progress::Done)
        }
        Action::Drain(id) => {
            let admin = clusters.admin(cluster).await?;
            let brokers = spec.number_of_broker_nodes;
            // A partition that is moving has extra replicas, so this holds only before the drain.
            if step.baseline.is_none() {
                let has_never_joined = operation.error.is_some() && admin.missing_broker(&[id]).await?.is_some();
                if has_never_joined && !admin.has_replicas(id).await? {
                    return Ok(Progress::Done);
                }

                let topic = admin.topic_with_more_replicas(brokers).await?.unwrap_or_default();
                ensure!(
                    topic.is_empty(),
                    "topic {topic} has more than {brokers} replicas; lower its replication factor"
                );
            }

            let bytes_per_second = DRAIN_BYTES_PER_SECOND;
            let request = AlterOperationsRequest { bytes_per_second, ..request(operation_action::DRAIN, id) };
            follow(&admin, step, &id.to_string(), &request).await
        }
        Action::Undrain(id) => clusters
            .admin(cluster)
            .await?
            .submit(&request(operation_action::UNDRAIN, id))
            .await
            .map(|()| Progress::Done),
        Action::Remove(id) => remove(clusters, cluster, id, step).await,
    }
}

async fn start(clusters: &Clusters, cluster: &Cluster, kind: Kind) -> Result<Progress> {
    // On one machine, a broker that is being added is retried, because nothing but its own start can fail.
    let starting: Vec<&Node> = match kind {
        Kind::Create => cluster.all_nodes().collect(),
        _ => cluster.added_nodes().iter().filter(|_| cluster.driver.site().is_some()).collect(),
    };
    for node in starting {
        if let Some(cause) = start_failure(clusters, cluster, node)? {
            return Ok(Progress::Failed(cause));
        }
    }

    if let Some(problem) = clusters.probe_all(cluster, "readyz").await? {
        return Ok(Progress::Waiting(problem));
    }

    let ids: Vec<i32> = cluster.nodes.iter().map(|node| node.id).collect();
    let missing = clusters.admin(cluster).await?.missing_broker(&ids).await?;
    Ok(missing.map_or(Progress::Done, |id| Progress::Waiting(format!("broker {id} has not joined the cluster"))))
}

async fn restart(
    clusters: &Clusters,
    cluster: &Cluster,
    node: &Node,
    operation: &Operation,
    step: &Step,
) -> Result<Progress> {
    let supervisor = clusters.supervisor();
    let status = supervisor.status(cluster, node)?;
    if operation.error.is_some() && status.started_ms.is_some_and(|ms| ms < operation.created_ms) {
        return Ok(Progress::Done);
    }

    let is_resize = matches!(step.action, Action::Resize(_));
    let endpoint = if is_resize { "startedz" } else { "readyz" };
    let Some(baseline) = step.baseline else {
        let waits_for = supervisor.prepare(cluster, node, step).await?;
        return Ok(waits_for.map_or(Progress::Baseline(status.incarnation.unwrap_or(0)), Progress::Waiting));
    };

    // A rollback need not restart a pod that the operation has not replaced.
    let is_unchanged = operation.error.is_some() && status.pod.is_some() && status.is_ready;
    if status.is_current && (status.incarnation != Some(baseline) || is_unchanged) {
        if let Some(cause) = start_failure(clusters, cluster, node)? {
            return Ok(Progress::Failed(cause));
        }
        return Ok(clusters.probe(cluster, node, endpoint).await?.map_or(Progress::Done, Progress::Waiting));
    }

    // Stopping a broker that does not serve costs no availability.
    let problem = clusters.probe(cluster, node, "startedz").await?;
    if cluster.nodes.len() > 1
        && (status.is_ready || problem.is_none())
        && let Some(why) = reason_to_wait(clusters, cluster, node, operation, is_resize).await?
    {
        let is_first = operation.steps.first() == Some(step);
        let is_overdue = step.started_ms.is_some_and(|ms| now_ms().saturating_sub(ms) > MAX_FIRST_WAIT_MS);
        return Ok(if is_first && is_overdue { Progress::Failed(why) } else { Progress::Waiting(why) });
    }

    if !supervisor.restart(cluster, node, SHUTDOWN_GRACE).await? {
        return Ok(Progress::Waiting("the disruption budget allows no restart until all pods are ready".to_owned()));
    }
    Ok(Progress::Waiting(problem.unwrap_or_else(|| format!("{} {} is restarting", node.role(), node.id))))
}

/// Why the node may not stop yet.
async fn reason_to_wait(
    clusters: &Clusters,
    cluster: &Cluster,
    node: &Node,
    operation: &Operation,
    is_resize: bool,
) -> Result<Option<String>> {
    if let Some(problem) = clusters.probe_all(cluster, "startedz").await? {
        return Ok(Some(problem));
    }

    let others = cluster.nodes.iter().map(|other| other.id).filter(|id| *id != node.id);
    let awaited = if is_resize { operation.resized() } else { others.collect() };
    let admin = clusters.admin(cluster).await?;
    if let Some(replica) = admin.lagging_replica(&awaited).await? {
        return Ok(Some(replica));
    }

    // A replica on a full volume cannot catch up before the resize.
    let mut risks = admin.stop_risks(node.id).await?;
    risks.retain(|risk| !is_resize || risk.cause != Cause::MissingReplica);
    let reasons: Vec<String> = risks.into_iter().map(|risk| risk.what).collect();
    Ok((!reasons.is_empty()).then(|| format!("{} {} may not stop: {}", node.role(), node.id, reasons.join("; "))))
}

/// From its baseline on, this step keeps the broker from being started.
async fn remove(clusters: &Clusters, cluster: &Cluster, id: i32, step: &Step) -> Result<Progress> {
    let Ok(node) = cluster.node(id) else { return Ok(Progress::Done) };

    if step.baseline.is_none() {
        return Ok(if clusters.admin(cluster).await?.has_replicas(id).await? {
            Progress::Waiting(format!("broker {id} has replicas again; run `millrace broker drain {id}`"))
        } else {
            Progress::Baseline(0)
        });
    }

    let supervisor = clusters.supervisor();
    if !supervisor.stop(cluster, node, SHUTDOWN_GRACE).await? {
        return Ok(Progress::Waiting(format!("broker {id} is stopping")));
    }

    let admin = clusters.admin(cluster).await?;
    if admin.has_replicas(id).await? {
        return Ok(Progress::Waiting(format!("broker {id} got replicas while it stopped; reassign them")));
    }

    admin.unregister(id).await?;
    supervisor.delete_node(cluster, node).await?;
    clusters.store.set(&cluster.meta.name, |cluster| cluster.nodes.retain(|node| node.id != id))?;
    Ok(Progress::Done)
}

/// Submits one of the cluster's own operations once, and reports its progress. `target` is how the cluster describes it.
async fn follow(admin: &Admin, step: &Step, target: &str, request: &AlterOperationsRequest) -> Result<Progress> {
    let operations = admin.operations().await?;
    let Some(baseline) = step.baseline else {
        return Ok(Progress::Baseline(operations.last().map_or(0, |last| last.id.unsigned_abs())));
    };

    let mut newer = operations.iter().filter(|operation| operation.id.unsigned_abs() > baseline);
    let kind = if request.action == operation_action::APPLY { "apply" } else { "drain" };
    let Some(own) = newer.find(|operation| operation.kind == kind && operation.target.as_deref() == Some(target))
    else {
        // A broker whose metadata lags may not show the operation yet, and the controller then refuses a second one.
        let submitted = admin.submit_once(request, |operation| {
            let is_current = operation.ended_ms == 0 || operation.id.unsigned_abs() > baseline;
            is_current && operation.kind == kind && operation.target.as_deref() == Some(target)
        });
        submitted.await?;
        return Ok(Progress::Waiting(format!("{kind} {target}: 0% done")));
    };

    let reason = own.reason.as_ref().or(own.waits_for.as_ref()).map(|why| format!(": {why}")).unwrap_or_default();
    Ok(match &*own.state {
        "done" => Progress::Done,
        state if own.ended_ms > 0 => Progress::Failed(format!("{kind} {target} {state}{reason}")),
        _ => Progress::Waiting(format!("{kind} {target}: {}% done{reason}", own.percent)),
    })
}

fn request(action: i8, number: i32) -> AlterOperationsRequest {
    AlterOperationsRequest { action, number: number.into(), ..AlterOperationsRequest::default() }
}

fn start_failure(clusters: &Clusters, cluster: &Cluster, node: &Node) -> Result<Option<String>> {
    let cause = clusters.supervisor().status(cluster, node)?.start_failure;
    Ok(cause.map(|cause| format!("{} {} {cause}", node.role(), node.id)))
}
