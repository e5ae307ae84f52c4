//! Damaged data directories: a cluster repairs itself, and a single node serves no shortened log.

mod backup;
mod backup_cut;
mod backup_load;
mod clones;
mod drains;
mod file_systems;
mod histories;
pub mod ledger;
mod lost_quorum;
mod matrix;
mod node_snapshots;
mod outages;
mod reassignments;
mod remedies;
mod replaced_disk;
mod reports;
mod returned_disks;
mod rollbacks;
mod salvage;
mod space;
mod start_matrix;
mod tools;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use memchr::memmem;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{self, Peer, free_port, http_get};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The exit code of `doctor` and `storage verify` if they find a problem.
const UNHEALTHY: i32 = 6;

/// Small journal segments, so that a few megabytes reach the SSTs.
fn small(plan: Plan) -> Plan {
    plan.set("memory.limit", "67108864").set("offsets.topic.num.partitions", "3")
}

fn plan(nodes: i32) -> Result<Plan> {
    let http = |plan: Plan, id| Ok(plan.set_on(id, "http.listeners", &format!("127.0.0.1:{}", free_port()?)));
    (1..=nodes).try_fold(small(Plan::combined(Peer::Millrace, nodes)), http)
}

/// Brokers 1 to 3, and one controller.
fn split_plan() -> Plan {
    small(Plan::split(Peer::Millrace, 3, 1))
}

fn page(cluster: &Cluster, id: i32, path: &str) -> Result<(u16, String)> {
    let port = cluster.spec(id).setting("http.listeners").and_then(|address| address.rsplit(':').next());
    http_get(port.context("no HTTP listener")?.parse()?, path, "*/*")
}

/// Runs `millrace`. Returns its exit code, standard output and standard error.
fn millrace(cluster: &Cluster, args: &[&str]) -> Result<(i32, String, String)> {
    let mut command = Command::new(harness::program("millrace"));
    let done = command.args(["--timeout", "60", "--bootstrap-server", &cluster.bootstrap()]).args(args).output()?;
    Ok((done.status.code().unwrap_or(-1), String::from_utf8(done.stdout)?, String::from_utf8(done.stderr)?))
}

fn succeed(cluster: &Cluster, args: &[&str]) -> Result<String> {
    let (code, out, err) = millrace(cluster, args)?;
    anyhow::ensure!(code == 0, "millrace {}: exit code {code}\n{out}{err}", args.join(" "));
    Ok(out)
}

fn data(cluster: &Cluster, id: i32) -> String {
    cluster.spec(id).data_dir().display().to_string()
}

/// A path beside the node's data directory.
fn scratch(cluster: &Cluster, id: i32, name: &str) -> PathBuf {
    cluster.spec(id).dir.path().join(name)
}

/// Flips a bit in the first file of `dir` that contains `text`. Returns the file's path and intact contents.
pub fn flip(dir: &Path, extension: &str, text: &[u8]) -> Result<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|found| found == extension)) {
        let intact = fs::read(&path)?;
        if let Some(at) = memmem::find(&intact, text) {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            fs::write(&path, damaged)?;
            return Ok((path, intact));
        }
    }
    None.with_context(|| format!("no *.{extension} in {} has the text", dir.display()))
}
