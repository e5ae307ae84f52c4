//! One chaos run: starts a cluster and clients, injects faults for a set time, and checks the history.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::Context;

use super::clients::Running;
use super::context::{Cx, Load};
use super::disks;
use super::faults::{Injected, OFFSETS_TOPIC, heal, inject};
use super::final_read::{ends, read_log, read_stable, rotate};
use super::group_readers::GroupReaders;
use super::lossy_topic::{self, LOSSY};
use super::schedule::{Kind, Schedule, Step};
use super::table::{TableLoad, check_replicas};
use super::table_writers::TABLE;
use crate::checker::{History, Read, check, report};
use crate::cluster::{Cluster, Plan};
use crate::harness::{kafka_jars, older_client_jars};
use crate::raw::Conn;

const TOPIC: &str = "chaos";
pub const PARTITIONS: i32 = 4;
const REPLICAS: i16 = 3;
/// How long producers may wait for an acknowledgement once all nodes are back.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);

/// The parameters of a run.
pub struct Chaos {
    pub name: String,
    pub plan: Plan,
    pub seed: u64,
    pub kinds: Vec<Kind>,
    pub length: Duration,
    pub transactional: bool,
}

impl Chaos {
    /// Whether the run adds a compacted and a lossy topic and all group types, and ends with a backup and its restore.
    fn has_mixed_load(&self) -> bool {
        self.kinds.iter().any(|kind| kind.needs_mixed_load())
    }

    fn wait_in_sync(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut topics = vec![TOPIC, OFFSETS_TOPIC];
        if self.has_mixed_load() {
            topics.extend([TABLE, LOSSY, "__transaction_state", "__share_group_state"]);
        }
        topics.into_iter().try_for_each(|topic| cluster.wait_in_sync(topic, SYNC_TIMEOUT))
    }
}

#[derive(Debug)]
pub struct Summary {
    pub rounds: usize,
    pub sent: usize,
    pub acknowledged: usize,
    pub read: usize,
    pub commits: usize,
    pub transactions: usize,
    /// Longest wait for an acknowledgement after everything was healed.
    pub slowest: Duration,
}

/// On failure, the error has the seed and the directory with the logs.
pub fn chaos(chaos: &Chaos) -> anyhow::Result<Summary> {
    eprintln!("=== {}: MILLRACE_CHAOS_SEED={} for {:?}, {:?}", chaos.name, chaos.seed, chaos.length, chaos.kinds);
    let mut cluster = chaos.plan.prepare()?;
    if chaos.has_mixed_load() {
        // With an empty cache, these downloads would count against the timeouts of the run.
        kafka_jars()?;
        older_client_jars()?;
        disks::configure(&mut cluster)?;
    }
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(SYNC_TIMEOUT)?;

    let mut timeline = Timeline::default();
    let outcome = run_and_check(chaos, &mut cluster, &mut timeline);
    outcome.map_err(|e| {
        let kept = save_logs(chaos, &mut cluster, &timeline, &e)
            .map_or_else(|e| e.to_string(), |dir| dir.display().to_string());
        anyhow::anyhow!("{} with MILLRACE_CHAOS_SEED={} (logs in {kept}): {e:#}", chaos.name, chaos.seed)
    })
}

/// A timeline of the run, for failure diagnosis.
#[derive(Default)]
struct Timeline(Vec<String>);

impl Timeline {
    fn record(&mut self, cx: &Cx, what: String) {
        let line = format!("{:8.3} {what}", cx.since().as_secs_f64());
        eprintln!("{line}");
        self.0.push(line);
    }
}

fn run_and_check(chaos: &Chaos, cluster: &mut Cluster, timeline: &mut Timeline) -> anyhow::Result<Summary> {
    // The final read needs every record, so disable retention.
    cluster.create_topic(TOPIC, PARTITIONS, REPLICAS, &[("min.insync.replicas", "2"), ("retention.ms", "-1")])?;
    let addrs: BTreeMap<_, _> = cluster.brokers().into_iter().map(|id| (id, cluster.addr(id))).collect();
    let load = if chaos.transactional { Load::transactional } else { Load::new };
    let cx = Cx::new(&load(TOPIC, PARTITIONS), addrs);
    let backup = tempfile::tempdir()?;
    let running = Running::start(&cx);
    let groups = chaos.has_mixed_load().then(|| GroupReaders::start(cluster, &cx)).transpose()?;
    let table = chaos.has_mixed_load().then(|| TableLoad::start(cluster, &cx)).transpose()?;
    if chaos.has_mixed_load() {
        lossy_topic::start(cluster, &cx)?;
    }

    let started = groups.iter().try_for_each(|groups| groups.wait_started(cluster));
    let worked = started.and_then(|()| rounds(chaos, cluster, timeline, &running));
    let backup_began = cx.now();
    let backed_up = if table.is_some() && worked.is_ok() { disks::back_up(cluster, backup.path()) } else { Ok(()) };

    // Stop the clients even after a failure. A failed run's history is not checked.
    let mut stable = Vec::new();
    let finished = running.finish(|| match &worked {
        Ok(_) if chaos.transactional => {
            stable = read_stable(&cx, |id| connect(cluster, id))?;
            Ok(stable.iter().map(|partition| partition.records.last().map_or(0, |at| at.offset + 1)).collect())
        }
        Ok(_) => ends(|id| connect(cluster, id), TOPIC),
        Err(_) => Ok(vec![-1; PARTITIONS as usize]),
    });
    // After a failure the cluster may be down, and a Java producer would never end its transaction.
    let (rounds, slowest) = worked?;
    let written = table.map(TableLoad::finish).transpose()?;
    backed_up?;

    let mut history = History { stable, ..finished? };
    history.log = read_log(|id| connect(cluster, id), TOPIC)?;
    for _ in 1..REPLICAS {
        read_next_replicas(cluster, &cx, &mut history)?;
    }
    let violations = check(&history);
    anyhow::ensure!(violations.is_empty(), "{} violations\n{}", violations.len(), report(&violations));
    if let Some(groups) = groups {
        groups.check(cluster, &history)?;
    }
    let client_errors = cx.client_errors.lock().unwrap_or_else(|e| e.into_inner()).clone();
    anyhow::ensure!(client_errors.is_empty(), "client errors:\n{}", client_errors.join("\n"));

    if let Some(written) = &written {
        check_replicas(cluster, &cx, written, cx.now())?;
        lossy_topic::check_replicas(cluster)?;
        timeline.record(&cx, "restoring the backup".to_owned());
        disks::restore(cluster, backup.path())?;
        cluster.wait_formed(SYNC_TIMEOUT)?;
        check_replicas(cluster, &cx, written, backup_began).context("after the restore")?;
    }

    check_logged_errors(chaos, cluster)?;
    Ok(Summary {
        rounds,
        slowest,
        sent: history.sends.len(),
        acknowledged: history.acknowledged(),
        read: history.reads.len(),
        commits: history.commits.len(),
        transactions: history.txns.len() + written.map_or(0, |written| written.len()),
    })
}

fn check_logged_errors(chaos: &Chaos, cluster: &Cluster) -> anyhow::Result<()> {
    let mut logged_errors = cluster.logged_errors();
    if chaos.kinds.contains(&Kind::DiskFull) {
        const EXPECTED: [&str; 4] = ["disk full", "no space left", "No space left", "os error 28"];
        logged_errors.retain(|line| !EXPECTED.iter().any(|part| line.contains(part)));
    }
    if chaos.kinds.contains(&Kind::Damage) {
        logged_errors
            .retain(|line| !["Check the disk", "Waiting for the other controllers"].iter().any(|p| line.contains(p)));
    }
    anyhow::ensure!(logged_errors.is_empty(), "nodes logged errors:\n{}", logged_errors.join("\n"));
    Ok(())
}

/// Connects to broker `id`, or to any broker for −1.
fn connect(cluster: &Cluster, id: i32) -> anyhow::Result<Conn> {
    cluster.connect(if id < 0 { cluster.brokers()[0] } else { id })
}

/// Reads the log again from other replicas, as one more read session.
fn read_next_replicas(cluster: &mut Cluster, cx: &Cx, history: &mut History) -> anyhow::Result<()> {
    rotate(cluster, TOPIC)?;
    if !history.stable.is_empty() {
        let again = read_stable(cx, |id| connect(cluster, id))?;
        anyhow::ensure!(again == history.stable, "two replicas have different committed records");
    }
    let again = read_log(|id| connect(cluster, id), TOPIC)?;
    anyhow::ensure!(
        again.len() == history.log.len(),
        "one replica has {} records and another {}",
        history.log.len(),
        again.len()
    );
    let session = cx.session();
    if history.stable.is_empty() {
        history.reads.extend(again.iter().map(|l| Read { session, at: l.at, epoch: Some(l.epoch), time: cx.now() }));
    }
    Ok(())
}

fn rounds(
    chaos: &Chaos,
    cluster: &mut Cluster,
    timeline: &mut Timeline,
    running: &Running,
) -> anyhow::Result<(usize, Duration)> {
    let begin = Instant::now();
    let cx = &running.cx;
    let (mut count, mut slowest) = (0, running.wait_progress(PROGRESS_TIMEOUT)?);
    for step in Schedule::new(chaos.seed, &chaos.kinds, PARTITIONS) {
        if begin.elapsed() > chaos.length {
            break;
        }
        if step.first.destroys_replicas() {
            chaos.wait_in_sync(cluster)?;
        }
        let injected = round(cluster, timeline, cx, &step)?;
        timeline.record(cx, format!("round {count}: heal"));
        heal(cluster, TOPIC, &injected)?;
        let waited = running.wait_progress(PROGRESS_TIMEOUT).map_err(|e| e.context(cluster.logs()))?;
        slowest = slowest.max(waited);
        if step.first.discards_records() {
            lossy_topic::check_replicas(cluster)?;
        }
        if step.settle {
            cluster.wait_in_sync(TOPIC, SYNC_TIMEOUT)?;
        }
        let acknowledged = cx.acknowledged.load(std::sync::atomic::Ordering::Relaxed);
        timeline.record(cx, format!("round {count}: recovered after {waited:?}, {acknowledged} acknowledged"));
        count += 1;
        std::thread::sleep(step.rest);
    }
    cluster.wait_formed(SYNC_TIMEOUT)?;
    chaos.wait_in_sync(cluster)?;
    Ok((count, slowest))
}

fn round(cluster: &mut Cluster, timeline: &mut Timeline, cx: &Cx, step: &Step) -> anyhow::Result<Vec<Injected>> {
    let mut injected = Vec::new();
    for fault in std::iter::once(&step.first).chain(&step.second) {
        match inject(cluster, TOPIC, fault, &injected).with_context(|| format!("injecting {fault:?}"))? {
            Some(done) => {
                timeline.record(cx, format!("{fault:?} injected into {:?} for {:?}", done.nodes, step.hold));
                injected.push(done);
            }
            None => timeline.record(cx, format!("{fault:?} skipped")),
        }
        std::thread::sleep(step.hold);
    }
    Ok(injected)
}

/// Copies the logs and the timeline out of the cluster's temporary directory.
fn save_logs(
    chaos: &Chaos,
    cluster: &mut Cluster,
    timeline: &Timeline,
    error: &anyhow::Error,
) -> anyhow::Result<std::path::PathBuf> {
    let dir = std::env::temp_dir().join(format!("millrace-chaos-{}-{}", chaos.name, chaos.seed));
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("story.txt"), format!("{}\n\n{error:#}\n", timeline.0.join("\n")))?;
    for id in cluster.ids() {
        let from = cluster.spec(id).dir.path().to_owned();
        for name in ["stdout.log", "stderr.log"] {
            fs::copy(from.join(name), dir.join(format!("node-{id}-{name}")))?;
        }
    }
    Ok(dir)
}
