//! Kafka's retention, groups and quotas. The parts share one Kafka broker, because it is slow to start. They return
//! errors instead of panicking, so that one failure hides no other.

mod groups;
mod quotas;
mod retention;

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, proc};
use millrace_tests::raw::Batch;

use crate::link_kafka::clusters::{Clusters, Release};
use crate::link_kafka::link::Link;
use crate::link_kafka::writer::now_ms;

on_releases!(a_link_handles_retention_groups_and_quotas: v4_3 = V4_3);

/// Several parts can reach it within the limit of one test.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Gets a new Millrace cluster, and the name of its topic and group.
type Part = fn(&mut Clusters, &str) -> Result<()>;

/// The quotas come last, since they apply to every link. The smaller one is first, or Kafka would count the other
/// part's bytes against it.
const PARTS: [(&str, Part); 8] = [
    ("retained", retention::the_promotion_keeps_what_kafka_retains),
    ("compacted", retention::a_first_copy_needs_no_tombstone_retention),
    ("shared", groups::a_share_group_keeps_its_backlog),
    ("pending", groups::a_pending_offset_does_not_hide_the_committed_one),
    ("tuned", groups::group_settings_follow),
    ("annotated", groups::large_offset_metadata_is_copied),
    ("starved", quotas::a_quota_that_stops_the_copy_is_a_problem),
    ("throttled", quotas::verify_waits_for_a_quota),
];

fn a_link_handles_retention_groups_and_quotas(release: Release) -> Result<()> {
    let (plan, _) = release.plan(1)?;
    let plan = plan.set("offset.metadata.max.bytes", "20000").set("share.coordinator.state.topic.num.partitions", "1");
    let mut kafka = Cluster::start(&plan)?;
    let millrace = Plan::combined(Peer::Millrace, 1).set("log.retention.check.interval.ms", "100");

    let mut failures = Vec::new();
    for (name, part) in PARTS {
        let mut clusters = Clusters::of(kafka, Cluster::start(&millrace)?);
        if let Err(error) = part(&mut clusters, name) {
            failures.push(format!("{name}: {error:#}"));
        }
        failures.extend(clusters.millrace.logged_errors().iter().map(|line| format!("{name}: {line}")));
        kafka = clusters.kafka;
    }

    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

/// Links only the topic and the group of this name.
fn link_only(clusters: &Clusters, name: &str) -> Result<Link> {
    clusters.link(&["--topics", name, "--groups", name])
}

/// Appends `count` batches to partition 0, each with one value of `bytes`.
fn append(cluster: &Cluster, topic: &str, count: usize, bytes: usize) -> Result<()> {
    let batch = Batch::of_values(["x".repeat(bytes).as_bytes()], now_ms()?).encode();
    let mut conn = cluster.connect_long_timeout(1)?;
    for _ in 0..count {
        let results = conn.produce_all(topic, &[(0, &batch)], -1)?;
        ensure!(results[0].1.error == 0, "{results:?}");
    }
    Ok(())
}

fn create_topic(cluster: &Cluster, name: &str, settings: &[(&str, &str)]) -> Result<()> {
    cluster.connect_long_timeout(1)?.create_and_wait(name, 1, settings)
}

/// Waits until `read` succeeds with `expected`.
fn wait_for_value<T: PartialEq + Debug>(what: &str, expected: T, read: impl Fn() -> Result<T>) -> Result<()> {
    let waited = proc::wait_for(what, TIMEOUT, || Ok(read().ok().filter(|found| *found == expected)));
    waited.map(drop).with_context(|| format!("expected {expected:?}, found {:?}", read()))
}
