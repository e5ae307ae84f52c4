//! A topic that loses records on purpose: by retention, unclean elections and recreation. Its replicas must stay equal,
//! and no discarded record may return.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use rdkafka::producer::{BaseProducer, BaseRecord};

use super::Cx;
use super::final_read::rotate;
use crate::cluster::{Cluster, NewTopic, PartitionView};
use crate::harness::program;
use crate::raw::{Batch, FetchPart, ProducePart, records};

pub const LOSSY: &str = "chaos-lossy";
const REPLICAS: usize = 2;
const CONFIGS: [(&str, &str); 3] = [("min.insync.replicas", "1"), ("retention.ms", "30000"), ("segment.ms", "1000")];
/// The value of a record that is acknowledged and then discarded.
const DISCARDED: &[u8] = b"discarded";
const KEPT: &[u8] = b"kept";
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);

/// Values by offset.
type Log = BTreeMap<i64, Vec<u8>>;

/// Creates the topic, and writes to it until the producers stop.
pub fn start(cluster: &mut Cluster, cx: &Arc<Cx>) -> Result<()> {
    cluster.create(&definition(&cluster.brokers()[..REPLICAS]))?;
    let producer: BaseProducer = cx.client().set("allow.auto.create.topics", "false").create()?;

    let cx = cx.clone();
    std::thread::spawn(move || {
        while !cx.stop_producing.load(Ordering::Relaxed) {
            // This fails while the topic is deleted.
            let _ = producer.send(BaseRecord::<(), _>::to(LOSSY).payload(&cx.now().to_string()));
            producer.poll(Duration::ZERO);
            std::thread::sleep(PAUSE);
        }
    });
    Ok(())
}

fn definition(replicas: &[i32]) -> NewTopic<'static> {
    NewTopic { name: LOSSY, partitions: -1, replicas: -1, assignment: vec![replicas.to_vec()], configs: CONFIGS.into() }
}

/// Recreates the topic while a replica is down. Returns that broker.
pub fn recreate(cluster: &mut Cluster) -> Result<i32> {
    write(cluster, DISCARDED)?;
    let stopped = kill_follower(cluster)?;
    let replicas = view(cluster)?.replicas;

    let mut conn = cluster.connect_long_timeout(cluster.leader(LOSSY, 0)?)?;
    ensure!(conn.delete_topic(LOSSY)? == 0, "failed to delete {LOSSY}");
    ensure!(conn.create(&definition(&replicas))? == 0, "failed to create {LOSSY} again");
    Ok(stopped)
}

/// Elects a replica that lacks committed records. Returns the former leader, which is down.
pub fn elect_unclean(cluster: &mut Cluster) -> Result<i32> {
    let follower = kill_follower(cluster)?;
    write(cluster, DISCARDED)?;
    let leader = cluster.leader(LOSSY, 0)?;
    cluster.kill9(leader)?;
    cluster.start_node(follower)?;
    cluster.wait("an offline partition", TIMEOUT, |cluster| {
        for id in cluster.brokers().into_iter().filter(|id| *id != leader) {
            if cluster.connect(id)?.partitions(LOSSY)?.iter().any(|view| view.leader >= 0) {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })?;

    let mut command = Command::new(program("millrace"));
    command.args(["--timeout", "60", "--bootstrap-server", &cluster.addr(follower).to_string()]);
    let output = command.args(["leader", "elect", LOSSY, "--unclean", "--yes"]).output()?;
    ensure!(output.status.success(), "leader elect: {output:?}");
    Ok(leader)
}

/// Makes each replica the leader in turn, and compares their records.
pub fn check_replicas(cluster: &mut Cluster) -> Result<()> {
    let mut seen = Log::new();
    for _ in 0..REPLICAS {
        cluster.wait_in_sync(LOSSY, TIMEOUT)?;
        let written = write(cluster, KEPT)?;
        seen.insert(written, KEPT.to_vec());
        rotate(cluster, LOSSY)?;

        let log = cluster.wait("the last record on the next replica", TIMEOUT, |cluster| {
            Ok(read(cluster)?.filter(|log| log.contains_key(&written)))
        })?;
        ensure!(log.keys().is_sorted_by(|a, b| *a + 1 == **b), "{LOSSY} has a gap: {:?}", log.keys());
        for (offset, value) in log {
            ensure!(value != DISCARDED, "{LOSSY} has a discarded record at {offset}");
            ensure!(*seen.entry(offset).or_insert(value.clone()) == value, "replicas of {LOSSY} differ at {offset}");
        }
    }
    Ok(())
}

fn view(cluster: &Cluster) -> Result<PartitionView> {
    cluster.leaders(LOSSY)?.pop().context("the topic is missing")
}

fn kill_follower(cluster: &mut Cluster) -> Result<i32> {
    let before = view(cluster)?;
    let follower = before.replicas.iter().copied().find(|id| *id != before.leader).context("no follower")?;
    cluster.kill9(follower)?;
    cluster.wait("the ISR to shrink", TIMEOUT, |cluster| Ok((view(cluster)?.isr == [before.leader]).then_some(())))?;
    Ok(follower)
}

/// Returns the offset.
fn write(cluster: &mut Cluster, value: &[u8]) -> Result<i64> {
    let batch = Batch::of_values([value], UNIX_EPOCH.elapsed()?.as_millis() as i64).encode();
    let part = ProducePart { topic: LOSSY, partition: 0, batch: &batch };
    cluster.wait("an acknowledgement", TIMEOUT, |cluster| {
        let mut conn = cluster.connect_long_timeout(cluster.leader(LOSSY, 0)?)?;
        let result = conn.produce(&part, -1)?;
        Ok((result.error == 0).then_some(result.base_offset))
    })
}

/// `None` if the leader is not ready, or retention has overtaken the read.
fn read(cluster: &Cluster) -> Result<Option<Log>> {
    const EARLIEST: i64 = -2;

    let mut conn = cluster.connect(cluster.leader(LOSSY, 0)?)?;
    let (0, offset) = conn.list_offset(LOSSY, 0, EARLIEST)? else { return Ok(None) };
    let fetched = conn.fetch(&FetchPart { topic: LOSSY, partition: 0, offset, max_bytes: 8 << 20 }, 0)?;

    let log = records(&fetched.records)?.into_iter().map(|record| (record.offset, record.value));
    Ok((fetched.error == 0).then(|| log.collect()))
}
