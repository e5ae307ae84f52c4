//! The overview. Its slow parts are separate requests, so that it appears even if a broker hangs.

use millrace_admin::brokers::Registered;
use millrace_admin::doctor::{Report, diagnose};
use millrace_admin::error::{Error, Exit};
use millrace_admin::health::{Health, State};
use millrace_admin::operations::{Operation, operations};
use millrace_admin::quorum::Controller;
use millrace_client::name_of;
use serde::Serialize;

use super::topics::is_internal;
use crate::context::Cx;
use crate::reply::{Problem, Reply};

#[derive(Serialize)]
struct OverviewPage<'a> {
    id: &'a str,
    state: State,
    /// Why the counts below are unknown.
    stale: Option<Problem>,
    brokers: &'a [Registered],
    /// Fenced or unresponsive.
    missing_brokers: Vec<i32>,
    lagging_voters: Vec<i32>,
    /// The counts of partitions include internal topics.
    topics: usize,
    partitions: usize,
    internal_partitions: usize,
    offline: usize,
    under_replicated: usize,
    quorum_failure: Option<String>,
    operations_failure: Option<String>,
    /// `None` after a failure, or if the user may not describe the cluster. The same holds for `operations`.
    quorum: Option<&'a [Controller]>,
    operations: Option<Vec<OperationRow<'a>>>,
}

#[derive(Serialize)]
struct OperationRow<'a> {
    what: String,
    status: &'a Operation,
}

#[derive(Serialize)]
struct HealthPage {
    report: Report,
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let operations = operations(&cx.client, None).await;
    let health = Health::fetch(&cx.client).await?;
    let cluster = &health.cluster;
    let running = operations.iter().flatten().filter(|operation| !operation.is_over());
    let running = running.map(|operation| OperationRow { what: operation.what(), status: operation });
    let failure = |error: Option<&Error>| error.filter(|error| error.exit() != Exit::NotPermitted).map(Error::what);
    let (internal, own): (Vec<_>, Vec<_>) = cluster.metadata.topics.iter().partition(|it| is_internal(name_of(it)));
    let partitions = health.partitions();

    let page = OverviewPage {
        id: &cluster.id,
        state: health.state(),
        stale: health.staleness().as_ref().map(Problem::of),
        brokers: &cluster.brokers,
        missing_brokers: health.missing_brokers(),
        lagging_voters: health.missing_voters(),
        topics: own.len(),
        partitions: partitions.all,
        internal_partitions: internal.iter().map(|topic| topic.partitions.len()).sum(),
        offline: partitions.offline,
        under_replicated: partitions.under_replicated,
        quorum_failure: failure(health.quorum.as_ref().err()),
        operations_failure: failure(operations.as_ref().err()),
        quorum: health.controllers(),
        operations: operations.is_ok().then(|| running.collect()),
    };
    Reply::page("overview.html", page)
}

pub async fn health(cx: &Cx<'_>) -> Result<Reply, Error> {
    Reply::page("health.html", HealthPage { report: diagnose(&cx.client).await? })
}
