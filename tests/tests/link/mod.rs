//! Links between two Millrace clusters. `link_kafka` has those with Apache Kafka as the source.

mod acls;
mod commands;
mod compacted_tail;
mod compaction;
mod cycles;
mod differences;
mod failures;
mod features;
mod fixture;
mod former_leader;
mod groups;
mod offsets;
mod partial;
mod preparation;
mod promotion;
mod restored_source;
mod retention;
mod security;
mod share_groups;
mod standby;
mod throttle;
mod waves;

use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, proc, program, require};
use serde_json::Value;

use crate::link_kafka::link::{Link, printed};
use crate::link_kafka::reader::{Isolation, Record, read};

const TIMEOUT: Duration = Duration::from_secs(60);
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const FAST: [&str; 2] = ["-c", "refresh.topics.interval.seconds=1"];

fn nodes(count: i32) -> Plan {
    Plan::combined(Peer::Millrace, count)
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("log.initial.task.delay.ms", "100")
        .set("log.retention.check.interval.ms", "100")
        .set("log.cleaner.backoff.ms", "100")
}

fn guarded() -> Plan {
    nodes(1).set("authorizer.class.name", AUTHORIZER).set("super.users", "User:ANONYMOUS")
}

fn spawn(cluster: &Cluster, line: &str) -> Result<Child> {
    let mut command = Command::new(program("millrace"));
    command.args(["-b", &cluster.bootstrap()]).args(line.split(' '));
    Ok(command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
}

fn command(cluster: &Cluster, line: &str) -> Result<Output> {
    Ok(spawn(cluster, line)?.wait_with_output()?)
}

/// The standard output of a command that must succeed.
fn run(cluster: &Cluster, line: &str) -> Result<String> {
    let output = command(cluster, line)?;
    ensure!(output.status.success(), "{line}: {}\n{}", output.status, printed(&output));
    Ok(String::from_utf8(output.stdout)?)
}

/// Everything that a command prints, which must end with `code`.
fn fails(cluster: &Cluster, line: &str, code: i32) -> Result<String> {
    let output = command(cluster, line)?;
    ensure!(output.status.code() == Some(code), "{line}: {}\n{}", output.status, printed(&output));
    Ok(printed(&output))
}

fn json(cluster: &Cluster, line: &str) -> Result<Value> {
    let output = command(cluster, &format!("{line} -o json"))?;
    serde_json::from_slice(&output.stdout).with_context(|| printed(&output))
}

fn until(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    proc::wait_for(what, TIMEOUT, || Ok(condition()?.then_some(())))
}

/// The start and the end offset of partition 0.
fn bounds(cluster: &Cluster, topic: &str) -> Result<(i64, i64)> {
    let mut conn = cluster.connect(cluster.leader(topic, 0)?)?;
    Ok((conn.list_offset(topic, 0, EARLIEST)?.1, conn.list_offset(topic, 0, LATEST)?.1))
}

/// A group's offset of partition 0, on a cluster of one node. `None` until it has a coordinator.
fn committed(cluster: &Cluster, group: &str, topic: &str) -> Result<Option<i64>> {
    let (error, offset) = cluster.connect(1)?.committed(group, topic, 0)?;
    Ok((error == 0).then_some(offset))
}

fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) -> Result<()> {
    until("the commit", || {
        let mut conn = cluster.connect(1)?;
        Ok(conn.coordinator(group).is_ok() && conn.commit(group, topic, offset)? == 0)
    })
}

struct Pair {
    source: Cluster,
    target: Cluster,
}

impl Pair {
    fn start(source: &Plan, target: &Plan) -> Result<Pair> {
        Ok(Pair { source: Cluster::start(source)?, target: Cluster::start(target)? })
    }

    fn single_nodes() -> Result<Pair> {
        Pair::start(&nodes(1), &nodes(1))
    }

    fn link(&self, flags: &[&str]) -> Result<Link> {
        Link::create(&self.target, &self.source.bootstrap(), &[flags, &FAST].concat())
    }

    fn wait_for_bounds(&self, topic: &str) -> Result<()> {
        let expected = bounds(&self.source, topic)?;
        let waited = until("the copy's offsets", || Ok(bounds(&self.target, topic).is_ok_and(|it| it == expected)));
        waited.with_context(|| format!("{topic} {expected:?}: {:?}", json(&self.target, "link status")))
    }

    /// Compares the records at both isolation levels, and returns the committed ones.
    fn wait_for_copy(&self, topic: &str) -> Result<Vec<Record>> {
        self.wait_for_bounds(topic)?;

        let uncommitted = read(&self.target, topic, Isolation::Uncommitted)?;
        assert_eq!(uncommitted, read(&self.source, topic, Isolation::Uncommitted)?);
        let records = read(&self.target, topic, Isolation::Committed)?;
        assert_eq!(records, read(&self.source, topic, Isolation::Committed)?);
        Ok(records)
    }
}
