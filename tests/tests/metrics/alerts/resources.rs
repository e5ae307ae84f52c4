//! A node that lacks CPU or memory, or panics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::proc;
use millrace_tests::raw::{Conn, Writer, key};

use super::scrape::Scrape;
use super::{TIMEOUT, Timeline, commit, configure, monitored, single_node};

const IDLE: &str = "millrace_worker_idle_ratio";
const CPU: &str = "process_cpu_seconds_total";
const LEFT_OUT: &str = "millrace_scrape_left_out_series";
const MIB: f64 = 1_048_576.0;
const PARTITIONS: i32 = 30;

/// Requests the metadata of all topics. The backlog keeps the node busy while this thread waits for a CPU.
fn saturate(mut conn: Conn, stop: &AtomicBool) -> Result<()> {
    const BURST: usize = 500;
    let burst = conn.frame((key::METADATA, 1), 0, Writer::new().i32(-1).as_slice()).repeat(BURST);
    conn.send_bytes(&burst)?;
    while !stop.load(Ordering::Relaxed) {
        conn.send_bytes(&burst)?;
        for _ in 0..BURST {
            conn.receive()?;
        }
    }
    Ok(())
}

fn scrape_saturated(cluster: &Cluster, started: Instant) -> Result<[Scrape; 2]> {
    // The first idle ratio covers the time since the start, so the load must outweigh it. The next one takes 15 s.
    let long_enough = (started.elapsed() * 5).min(Duration::from_secs(15));
    let pid = cluster.pid(1).context("not running")?;
    proc::wait_for("sustained load", TIMEOUT, || {
        Ok((started.elapsed() > long_enough && proc::cpu_seconds(pid)? > 1.0).then_some(()))
    })?;

    let first = Scrape::when(cluster, |scrape| scrape.sum(IDLE) < 0.3)?;
    let second = Scrape::when(cluster, |scrape| scrape.sum(CPU) > first.sum(CPU) + 0.1)?;
    Ok([first, second])
}

pub fn a_node_is_overloaded(timeline: &mut Timeline) -> Result<()> {
    let mut cluster = Cluster::start(&monitored(single_node().env("TOKIO_WORKER_THREADS", "1"))?)?;
    cluster.create_topic("orders", PARTITIONS, 1, &[])?;
    let first = Scrape::with(&cluster, &[CPU])?;
    let second = Scrape::when(&cluster, |it| it.sum(IDLE) > 0.3 && it.at - first.at > Duration::from_secs(2))?;
    timeline.extrapolate(CPU, &[first, second], 10).healthy();

    cluster.stop(1)?;
    let started = Instant::now();
    cluster.start_node(1)?;
    let conn = cluster.connect_long_timeout(1)?;
    let stop = AtomicBool::new(false);
    let busy = thread::scope(|scope| {
        let client = scope.spawn(|| saturate(conn, &stop));
        let busy = scrape_saturated(&cluster, started);
        stop.store(true, Ordering::Relaxed);
        client.join().unwrap().and(busy)
    })?;
    timeline.hold(&busy[0], 10).fires(&["WorkersBusy"]);

    // The CPU time is real, but its rate is not: beside other tests, a node cannot get 60% of the machine. The period
    // is the one in which it would have done the same work with the given share.
    let per_cpu = Duration::from_secs_f64((busy[1].sum(CPU) - busy[0].sum(CPU)) / busy[1].sum("millrace_cpus"));
    timeline.stretch(&[CPU], &busy, per_cpu.div_f64(0.55), 25).silent(&["CpuBusy"]);
    timeline.stretch(&[CPU], &busy, per_cpu.div_f64(0.65), 25).fires(&["CpuBusy"]);
    Ok(())
}

/// Commits about 1 MB of metadata, which the coordinator keeps in memory.
fn commit_with_metadata(conn: &mut Conn, group: String) -> Result<()> {
    let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some("m".repeat(30_000).into()));
    let partitions = (0..PARTITIONS).map(|index| partition.clone().with_partition_index(index)).collect();
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName("orders".into())).with_partitions(partitions);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(group.into())).with_topics(vec![topic]);
    let code = conn.request(8, &request)?.topics[0].partitions[0].error_code;
    ensure!(code == 0, "error {code}");
    Ok(())
}

pub fn a_node_exceeds_its_limits(timeline: &mut Timeline) -> Result<()> {
    let plan = single_node()
        .set("memory.limit", "67108864")
        .set("offset.metadata.max.bytes", "30000")
        .set("offsets.commit.timeout.ms", "60000")
        .set("log.cleaner.enable", "false")
        .set("metrics.level", "PER_TOPIC_PER_PARTITION")
        .set("metrics.max.series", "1000");
    let mut cluster = Cluster::start(&monitored(plan)?)?;
    cluster.create_topic("orders", 200, 1, &[])?;
    timeline.hold(&Scrape::with(&cluster, &[LEFT_OUT])?, 20).fires(&["SeriesLeftOut"]);

    configure(&mut cluster, "metrics.max.series", "100000")?;
    cluster.restart(1)?;
    commit(&cluster, 0)?;
    timeline.hold(&Scrape::without(&cluster, &[LEFT_OUT])?, 1).healthy();

    let mut conn = cluster.connect_long_timeout(1)?;
    let mut groups = (0..).map(|number| format!("group-{number}"));
    let mut exceed_limit_by = |bytes: f64| {
        proc::wait_for("memory above the limit", TIMEOUT, || {
            groups.by_ref().take(25).try_for_each(|group| commit_with_metadata(&mut conn, group))?;
            let scrape = Scrape::without(&cluster, &[LEFT_OUT])?;
            let excess = scrape.sum("millrace_memory_allocated_bytes") - scrape.sum("millrace_memory_limit_bytes");
            Ok((excess > bytes).then_some(scrape))
        })
    };
    timeline.hold(&exceed_limit_by(100.0 * MIB)?, 1).healthy();
    timeline.hold(&exceed_limit_by(256.0 * MIB)?, 20).fires(&["MemoryHigh"]);
    Ok(())
}

/// The task restarts, and no connection closes.
#[cfg(debug_assertions)]
pub fn a_task_panics(timeline: &mut Timeline) -> Result<()> {
    const PANICS: &str = "millrace_panics_total";
    let requests = tempfile::tempdir()?;
    let plan = single_node().env("MILLRACE_PANIC_DIR", &requests.path().display().to_string());
    let cluster = Cluster::start(&monitored(plan)?)?;
    timeline.hold(&Scrape::without(&cluster, &[PANICS])?, 5).healthy();

    std::fs::write(requests.path().join("log-maintenance"), "")?;
    let panicked = Scrape::with(&cluster, &[PANICS])?;
    timeline.hold(&panicked, 30).fires(&["Panics"]);
    timeline.hold(&panicked, 35).healthy();
    Ok(())
}
