//! The overview's plots: this broker's history, and the cluster's figures while the page is open.

use std::time::Duration;

use millrace_admin::authorized::Authorized;
use millrace_admin::error::Error;
use millrace_metadata::acl::Operation;
use serde::Serialize;
use tokio::time::timeout;

use crate::context::Cx;
use crate::history::{self, Traffic};
use crate::plot::{Figure, Plot, Points};
use crate::reply::Reply;
use crate::samples::{self, Point, Reading};
use crate::templates::{bytes, short};

/// A broker that hangs causes a gap in the cluster's plots, and does not hold back this broker's.
const READING_TIMEOUT: Duration = Duration::from_secs(8);

const OF_BROKER: [Plot<Traffic>; 3] = [
    Plot {
        title: "Records per second",
        scope: "this broker",
        format: short,
        base: 1000.0,
        series: &[("written", |at| Some(at.records))],
    },
    Plot {
        title: "Bytes per second",
        scope: "this broker",
        format: bytes,
        base: 1024.0,
        series: &[("in", |at| Some(at.bytes_in)), ("out", |at| Some(at.bytes_out))],
    },
    Plot {
        title: "Produce latency",
        scope: "this broker",
        format: |ms| if ms < 1000.0 { format!("{} ms", short(ms)) } else { format!("{} s", short(ms / 1000.0)) },
        base: 1000.0,
        series: &[("median", |at| at.median_ms), ("p99", |at| at.p99_ms)],
    },
];

const OF_TOPICS: [Plot<Point>; 2] = [
    Plot {
        title: "Records per second",
        scope: "all topics",
        format: short,
        base: 1000.0,
        series: &[("written", |at| at.records)],
    },
    Plot {
        title: "Consumer lag",
        scope: "all groups",
        format: short,
        base: 1000.0,
        series: &[("records", |at| at.lag)],
    },
];

const OF_DISKS: [Plot<Point>; 2] = [
    Plot {
        title: "Stored data",
        scope: "running brokers",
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
struct PlotsPage {
    may_describe: bool,
    broker: Vec<Figure>,
    topics: Vec<Figure>,
    disks: Vec<Figure>,
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    // The history covers all topics, including those that the user may not describe.
    let may_describe = Authorized::on_cluster(&cx.client).await?.allows(Operation::Describe);
    let is_due = cx.session.samples.lock().is_due();
    if is_due {
        let reading = timeout(READING_TIMEOUT, Reading::take(&cx.client, may_describe)).await;
        cx.session.samples.lock().add(reading.ok().and_then(Result::ok).unwrap_or_else(Reading::unknown));
    }

    let traffic = if may_describe { cx.history.lock().points.clone() } else { Points::new() };
    let sampled = cx.session.samples.lock().points.clone();
    let render = |plot: &Plot<Point>| plot.render(&sampled, samples::WINDOW);
    let page = PlotsPage {
        may_describe,
        broker: OF_BROKER.iter().map(|plot| plot.render(&traffic, history::WINDOW)).collect(),
        topics: OF_TOPICS.iter().map(render).collect(),
        disks: OF_DISKS.iter().map(render).collect(),
    };
    Reply::page("plots.html", page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_latency_is_in_seconds() {
        let plot = OF_BROKER.iter().find(|plot| plot.title == "Produce latency").unwrap();
        assert_eq!([250.0, 1000.0].map(plot.format), ["250 ms", "1 s"]);
    }
}
