//! Operations on a running cluster, with real clients and commands: racks, adding and draining brokers, replacing
//! controllers, disk failures and DeleteRecords.

mod auto_rebalance;
mod background_producer;
mod brokers;
mod configurations;
mod controllers;
mod coordinator;
mod delete_records;
mod disk;
mod drain;
mod even_leaders;
mod java;
mod maintenance;
mod min_isr;
mod quorum;
mod rack;
mod sequences;
mod single_node;
mod stale_leader;
mod throttle;

use std::process::Command;
use std::time::Duration;

use millrace_tests::cluster::Cluster;
use millrace_tests::harness;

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
