//! `millrace backup restore` from a bucket, and who owns the bucket afterwards.

mod credentials;
mod last_topic;
mod links;
mod load;
mod ownership;
mod pause;
mod restorable;
mod s3;
mod schemas;
mod share_groups;
mod stops;
mod transactions;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use millrace_tests::cluster::tiering::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{self, Dir, Peer};
use millrace_tests::raw::{ProducePart, sample_batch};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const EVICTED: (&str, &str) = ("local.retention.ms", "0");

/// A directory with a bucket in it. Declare it before the clusters that use it.
struct Bucket(Dir);

impl Bucket {
    fn new() -> Result<Bucket> {
        Dir::temp().map(Bucket)
    }

    /// A path beside the bucket.
    fn scratch(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn path(&self) -> PathBuf {
        self.scratch("bucket").into()
    }

    fn url(&self) -> String {
        format!("file://{}", self.path().display())
    }

    fn plan(&self, nodes: i32) -> Plan {
        self.configure(Plan::combined(Peer::Millrace, nodes))
    }

    fn configure(&self, plan: Plan) -> Plan {
        plan.set("remote.log.storage.system.enable", "true")
            .set("rsm.config.url", &self.url())
            .set("remote.log.manager.task.interval.ms", "200")
            .set("log.initial.task.delay.ms", "0")
            .set("log.cleaner.backoff.ms", "100")
            .set("offsets.topic.num.partitions", "2")
            .set("transaction.state.log.num.partitions", "2")
    }

    /// Starts a new cluster, and waits until it accepts tiered topics.
    fn start(&self, plan: &Plan) -> Result<Cluster> {
        let mut cluster = Cluster::start(plan)?;
        cluster.wait("the claim", TIMEOUT, |_| Ok((!self.list("claims").is_empty()).then_some(())))?;
        Ok(cluster)
    }

    /// The sorted names in `folder`, without the files that are being written.
    fn list(&self, folder: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path().join(folder)).into_iter().flatten().flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name().display().to_string()).collect();
        names.retain(|name| !name.contains('#'));
        names.sort();
        names
    }

    /// Waits for a snapshot of everything that was acknowledged until now.
    fn wait_for_snapshot(&self, cluster: &mut Cluster, suffix: &str) -> Result<()> {
        // The first may have begun earlier.
        for _ in 0..2 {
            let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
            let time_ms = |name: &String| name.strip_suffix(suffix)?.rsplit('-').next()?.parse::<u128>().ok();
            let is_written = || self.list("snapshots").iter().any(|name| time_ms(name) > Some(now_ms));
            cluster.wait("a snapshot", TIMEOUT, |_| Ok(is_written().then_some(())))?;
        }
        Ok(())
    }

    fn wait_for_whole_snapshot(&self, cluster: &mut Cluster) -> Result<()> {
        self.wait_for_snapshot(cluster, "")
    }

    /// Returns the exit code, standard output and standard error.
    fn try_restore(&self, dir: impl AsRef<Path>, flags: &[&str]) -> Result<(i32, String, String)> {
        run(&[&["backup", "restore", &self.url(), &dir.as_ref().display().to_string()], flags].concat())
    }

    /// Restores and starts the nodes of `plan`. Returns them, and the report of the first.
    fn restore(&self, plan: &Plan, flags: &[&str]) -> Result<(Cluster, Value)> {
        let mut cluster = plan.prepare()?;
        let mut reports = Vec::new();
        let mut files = Vec::new();

        for id in cluster.ids() {
            let dir = cluster.spec(id).data_dir();
            // The other nodes get the choices of the first.
            let first_flags = if reports.is_empty() { [flags, &["--yes"]].concat() } else { Vec::new() };
            let (code, out, err) = self.try_restore(&dir, &[&first_flags[..], &["-o", "json"]].concat())?;
            ensure!(code == 0, "node {id}: exit code {code}\n{out}{err}");

            reports.push(serde_json::from_str::<Value>(&out)?["bucket"].take());
            files.push(fs::read(dir.join("restored-metadata"))?);
        }
        ensure!(files.iter().all(|file| *file == files[0]), "the nodes got different metadata");

        for id in cluster.ids() {
            cluster.spawn(id)?;
        }
        cluster.wait_formed(TIMEOUT)?;
        Ok((cluster, reports.swap_remove(0)))
    }
}

/// Runs `millrace`. Returns its exit code, standard output and standard error.
fn run(args: &[&str]) -> Result<(i32, String, String)> {
    let done = Command::new(harness::program("millrace")).args(args).stdin(Stdio::null()).output()?;
    Ok((done.status.code().unwrap_or(-1), String::from_utf8(done.stdout)?, String::from_utf8(done.stderr)?))
}

/// Returns standard output, followed by standard error.
fn succeed(cluster: &Cluster, args: &[&str]) -> Result<String> {
    let (code, out, err) = run(&[&["--timeout", "60", "--bootstrap-server", &cluster.bootstrap()], args].concat())?;
    ensure!(code == 0, "millrace {}: exit code {code}\n{out}{err}", args.join(" "));
    Ok(out + &err)
}

/// Kills all nodes and deletes their disks.
fn destroy(cluster: &mut Cluster) -> Result<()> {
    for id in cluster.ids() {
        cluster.kill9(id)?;
        fs::remove_dir_all(cluster.spec(id).data_dir())?;
    }
    Ok(())
}

/// An offset of partition 0, once its leader serves it.
fn offset(cluster: &mut Cluster, topic: &str, timestamp: i64) -> Result<i64> {
    cluster.wait(&format!("offset {timestamp} of {topic}"), TIMEOUT, |cluster| {
        let Ok(leader) = cluster.leader(topic, 0) else { return Ok(None) };
        let listed = cluster.connect_long_timeout(leader)?.query_offset(topic, 0, timestamp)?;
        Ok((listed.error == 0).then_some(listed.offset))
    })
}

/// Appends one record to partition 0, and returns its offset.
fn append(cluster: &mut Cluster, topic: &str) -> Result<i64> {
    offset(cluster, topic, LATEST)?;
    let mut leader = cluster.connect_long_timeout(cluster.leader(topic, 0)?)?;
    let written = leader.produce(&ProducePart { topic, partition: 0, batch: &sample_batch(100, 100) }, -1)?;
    ensure!(written.error == 0, "produce to {topic}: error {}", written.error);
    Ok(written.base_offset)
}

fn wait_for_offset(cluster: &mut Cluster, topic: &str, timestamp: i64, expected: i64) -> Result<()> {
    let what = format!("offset {timestamp} of {topic} at {expected}");
    cluster.wait(&what, TIMEOUT, |cluster| Ok((offset(cluster, topic, timestamp)? == expected).then_some(())))
}

fn wait_for_log(cluster: &mut Cluster, part: &str) -> Result<()> {
    cluster.wait(part, TIMEOUT, |cluster| Ok(cluster.log_texts().contains(part).then_some(())))
}
