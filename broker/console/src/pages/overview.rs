//! The overview. Its slow parts are separate requests, so that it appears even if a broker hangs.

use millrace_admin::brokers::{Registered, cluster};
use millrace_admin::doctor::{Report, diagnose};
use millrace_admin::error::{Error, Exit};
use millrace_admin::operations::{Operation, operations};
use millrace_admin::quorum::{Controller, controllers};
use millrace_client::name_of;
use serde::Serialize;

use super::topics::is_internal;
use crate::context::Cx;
use crate::reply::Reply;

#[derive(Serialize)]
struct OverviewPage<'a> {
    id: &'a str,
    brokers: &'a [Registered],
    topics: usize,
    partitions: usize,
    offline: usize,
    under_replicated: usize,
    quorum_failure: Option<String>,
    operations_failure: Option<String>,
    /// `None` after a failure, or if the user may not describe the cluster. The same holds for `operations`.
    quorum: Option<Vec<Controller>>,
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
    let cluster = cluster(&cx.client).await?;
    let (quorum, operations) = futures::join!(controllers(&cx.client), operations(&cx.client, None));
    let running = operations.iter().flatten().filter(|operation| !operation.is_over());
    let running = running.map(|operation| OperationRow { what: operation.what(), status: operation });
    let failure = |error: Option<&Error>| error.filter(|error| error.exit() != Exit::NotPermitted).map(Error::what);
    let topics = &cluster.metadata.topics;
    let own = || topics.iter().filter(|topic| !is_internal(name_of(topic)));
    let partitions = || topics.iter().flat_map(|topic| &topic.partitions);
    let online = partitions().filter(|one| one.leader_id.0 >= 0);

    let page = OverviewPage {
        id: &cluster.id,
        brokers: &cluster.brokers,
        topics: own().count(),
        partitions: own().map(|topic| topic.partitions.len()).sum(),
        offline: partitions().filter(|one| one.leader_id.0 < 0).count(),
        under_replicated: online.filter(|one| one.isr_nodes.len() < one.replica_nodes.len()).count(),
        quorum_failure: failure(quorum.as_ref().err()),
        operations_failure: failure(operations.as_ref().err()),
        quorum: quorum.ok().flatten(),
        operations: operations.is_ok().then(|| running.collect()),
    };
    Reply::page("overview.html", page)
}

pub async fn health(cx: &Cx<'_>) -> Result<Reply, Error> {
    Reply::page("health.html", HealthPage { report: diagnose(&cx.client).await? })
}
