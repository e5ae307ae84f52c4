//! Operations on a running cluster, with real clients and commands: racks, adding and draining brokers, replacing
//! controllers, disk failures and DeleteRecords.

mod auto_rebalance;
mod background_producer;
mod brokers;
mod configurations;
mod controller_address;
mod controllers;
mod coordinator;
mod delete_records;
mod disk;
mod drain;
mod even_leaders;
mod hidden_replicas;
mod java;
mod maintenance;
mod min_isr;
mod operators_throttles;
mod partial_drain;
mod quorum;
mod rack;
pub mod readiness;
mod reports;
mod revisions;
mod sequences;
mod single_node;
mod stale_leader;
mod throttle;

use std::process::Command;
use std::time::Duration;

use millrace_tests::cluster::{Cluster, NewTopic};
use millrace_tests::harness;
use millrace_tests::raw::{ProducePart, sample_batch};

const TOPIC: &str = "operations";
const TIMEOUT: Duration = Duration::from_secs(90);

/// Runs `millrace`, which must succeed, and returns its stdout.
fn millrace(cluster: &Cluster, args: &[&str]) -> anyhow::Result<String> {
    let done = Command::new(harness::program("millrace"))
        .args(["--timeout", "60", "--bootstrap-server", &cluster.bootstrap()])
        .args(args)
        .output()?;
    let (out, err) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    anyhow::ensure!(done.status.success(), "millrace {}: {out}{err}", args.join(" "));
    Ok(out.into_owned())
}

/// Runs a command line against one broker. Returns the exit code and both outputs.
fn attempt(cluster: &Cluster, broker: i32, line: &str) -> anyhow::Result<(i32, String)> {
    let done = Command::new(harness::program("millrace"))
        .args(["--timeout", "60", "--bootstrap-server", &cluster.addr(broker).to_string()])
        .args(line.split(' '))
        .output()?;
    Ok((done.status.code().unwrap_or(-1), String::from_utf8([done.stdout, done.stderr].concat())?))
}

/// Runs a command line against broker 1. It must succeed.
fn run(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let (code, output) = attempt(cluster, 1, line)?;
    anyhow::ensure!(code == 0, "millrace {line}: {output}");
    Ok(output)
}

/// Waits until the output of a command line has `part`, and returns it.
fn wait_for_output(cluster: &mut Cluster, line: &str, part: &str) -> anyhow::Result<String> {
    cluster.wait(part, TIMEOUT, |cluster| Ok(Some(attempt(cluster, 1, line)?.1).filter(|it| it.contains(part))))
}

/// A topic with one partition.
fn create_on(cluster: &mut Cluster, name: &str, replicas: &[i32]) -> anyhow::Result<()> {
    let assignment = vec![replicas.to_vec()];
    cluster.create(&NewTopic { name, partitions: -1, replicas: -1, assignment, configs: Vec::new() })
}

/// Writes 4 MiB to partition 0.
fn write_backlog(cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
    let mut conn = cluster.connect_long_timeout(cluster.leader(topic, 0)?)?;
    let batch = sample_batch(512 << 10, 1024);
    for _ in 0..8 {
        assert_eq!(conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1)?.error, 0);
    }
    Ok(())
}
