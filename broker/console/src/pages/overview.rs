//! The overview. Its slow parts are separate requests, so that it appears even if a broker hangs.

use millrace_admin::brokers::Registered;
use millrace_admin::doctor::{Report, diagnose};
use millrace_admin::error::{Error, Exit};
use millrace_admin::health::{Health, State};
use millrace_admin::operations::{Operation, operations};
use millrace_admin::quorum::{Controller, Quorum};
use millrace_client::name_of;
use serde::Serialize;

use super::topics::is_internal;
use crate::context::Cx;
use crate::plot::{Figure, Plot};
use crate::reply::{Problem, Reply};
use crate::samples::Reading;
use crate::templates::{bytes, short};

const PLOTS: [Plot; 6] = [
    Plot {
        title: "Records per second",
        scope: "cluster",
        format: short,
        base: 1000.0,
        series: &[("written", |at| at.records)],
    },
    Plot {
        title: "Bytes per second",
        scope: "this broker",
        format: bytes,
        base: 1024.0,
        series: &[("in", |at| at.bytes_in), ("out", |at| at.bytes_out)],
    },
    Plot {
        title: "Produce latency",
        scope: "this broker",
        format: |ms| format!("{} ms", short(ms)),
        base: 1000.0,
        series: &[("median", |at| at.median_ms), ("p99", |at| at.p99_ms)],
    },
    Plot {
        title: "Consumer lag",
        scope: "all groups",
        format: short,
        base: 1000.0,
        series: &[("records", |at| at.lag)],
    },
    Plot {
        title: "Stored data",
        scope: "all replicas",
        format: bytes,
        base: 1024.0,
        series: &[("stored", |at| at.stored_bytes)],
    },
    Plot {
        title: "Free disk space",
        scope: "fullest disk",
        format: bytes,
        base: 1024.0,
        series: &[("free", |at| at.free_bytes)],
    },
];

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

#[derive(Serialize)]
struct PlotsPage {
    plots: Vec<Figure>,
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
    let quorum: Option<&[Controller]> = match &health.quorum {
        Ok(Quorum::Described(members)) => Some(members),
        Ok(Quorum::Lost) => Some(&[]),
        _ => None,
    };

    let page = OverviewPage {
        id: &cluster.id,
        state: health.state(),
        stale: health.staleness().as_ref().map(Problem::of),
        brokers: &cluster.brokers,
        missing_brokers: health.missing_brokers(),
        lagging_voters: health.quorum.iter().flat_map(Quorum::lagging).map(|voter| voter.id).collect(),
        topics: own.len(),
        partitions: partitions.all,
        internal_partitions: internal.iter().map(|topic| topic.partitions.len()).sum(),
        offline: partitions.offline,
        under_replicated: partitions.under_replicated,
        quorum_failure: failure(health.quorum.as_ref().err()),
        operations_failure: failure(operations.as_ref().err()),
        quorum,
        operations: operations.is_ok().then(|| running.collect()),
    };
    Reply::page("overview.html", page)
}

pub async fn health(cx: &Cx<'_>) -> Result<Reply, Error> {
    Reply::page("health.html", HealthPage { report: diagnose(&cx.client).await? })
}

pub async fn plots(cx: &Cx<'_>) -> Result<Reply, Error> {
    let is_due = cx.session.samples.lock().is_due();
    if is_due {
        let reading = Reading::take(&cx.client, cx.host).await?;
        cx.session.samples.lock().add(reading);
    }
    let points = cx.session.samples.lock().points.clone();
    Reply::page("plots.html", PlotsPage { plots: PLOTS.iter().map(|plot| plot.render(&points)).collect() })
}
