//! A snapshot of a controller's whole data directory, which lacks metadata that the controller has acknowledged.

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::damage::replace_dir;
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, sample_batch};

use super::{TIMEOUT, plan, scratch, succeed};

const TOPIC: &str = "t";

fn snapshot(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.pause(id)?;
    replace_dir(&cluster.spec(id).data_dir(), &scratch(cluster, id, "snapshot"))?;
    cluster.resume(id)
}

fn restore(cluster: &Cluster, id: i32) -> Result<()> {
    replace_dir(&scratch(cluster, id, "snapshot"), &cluster.spec(id).data_dir())
}

/// Restores it as from a snapshot of the volume, which nothing in the files reveals.
fn restore_undetectably(cluster: &Cluster, id: i32) -> Result<()> {
    restore(cluster, id)?;
    Ok(std::fs::remove_file(cluster.spec(id).data_dir().join("__cluster_metadata.committed"))?)
}

fn wait_for_log(cluster: &mut Cluster, id: i32, text: &str) -> Result<()> {
    cluster.wait(text, TIMEOUT, |cluster| Ok(cluster.log_text(id).contains(text).then_some(())))
}

/// Node 3 stops first, and node 1's snapshot is older. Only node 2 has the topic `late` and all records.
fn crash_one_by_one(plan: &Plan) -> Result<(Cluster, i64)> {
    let mut cluster = Cluster::start(plan)?;
    cluster.create_topic(TOPIC, 1, 3, &[("min.insync.replicas", "2")])?;
    snapshot(&mut cluster, 1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;

    cluster.kill9(3)?;
    let leader = cluster.wait("an ISR without node 3", TIMEOUT, |cluster| {
        let partition = cluster.leaders(TOPIC)?.remove(0);
        Ok((partition.isr.len() == 2 && !partition.isr.contains(&3)).then_some(partition.leader))
    })?;
    cluster.create_topic("late", 1, 2, &[])?;

    let batch = sample_batch(1000, 100);
    cluster.wait("an acknowledged batch", TIMEOUT, |cluster| {
        let produced =
            cluster.connect(leader)?.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
        Ok((produced.error == 0).then_some(()))
    })?;
    let (_, end) = cluster.connect(leader)?.list_offset(TOPIC, 0, -1)?;

    cluster.kill9(2)?;
    cluster.kill9(1)?;
    Ok((cluster, end))
}

fn expect_everything(cluster: &mut Cluster, end: i64) -> Result<()> {
    cluster.wait_formed(TIMEOUT)?;
    for topic in [TOPIC, "late"] {
        cluster.wait_in_sync(topic, TIMEOUT)?;
    }

    let found = cluster.wait("the high watermark", TIMEOUT, |cluster| {
        let (error, offset) = cluster.connect(cluster.leader(TOPIC, 0)?)?.list_offset(TOPIC, 0, -1)?;
        Ok((error == 0 && offset >= end).then_some(offset))
    })?;
    ensure!(found == end && end > 0, "the log ends at {found}, not at {end}");
    succeed(cluster, &["topic", "describe", "late"]).map(drop)
}

#[test]
fn a_copied_node_waits_for_the_intact_voter() -> Result<()> {
    let (mut cluster, end) = crash_one_by_one(&plan(3)?)?;
    restore(&cluster, 1)?;
    cluster.spawn(1)?;
    cluster.spawn(3)?;
    wait_for_log(&mut cluster, 1, "does not vote before it has reached controller 2")?;

    cluster.spawn(2)?;
    expect_everything(&mut cluster, end)
}

#[test]
fn a_copied_controller_does_not_follow_a_deposed_leader() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 1, 3).namespaces())?;
    let deposed = cluster.active_controller()?;
    let others: Vec<i32> = cluster.controllers().into_iter().filter(|id| *id != deposed).collect();
    let restored = others[0];
    let intact = others[1];
    snapshot(&mut cluster, restored)?;

    cluster.isolate(deposed)?;
    cluster.wait("another active controller", TIMEOUT, |cluster| {
        Ok(cluster.active_controller().ok().filter(|id| others.contains(id)))
    })?;
    cluster.create_topic("late", 1, 1, &[])?;
    cluster.kill9(intact)?;
    cluster.kill9(restored)?;

    restore(&cluster, restored)?;
    cluster.heal()?;
    cluster.spawn(restored)?;
    wait_for_log(&mut cluster, restored, &format!("before it has reached controller {intact}"))?;

    cluster.spawn(intact)?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic("later", 1, 1, &[])?;
    succeed(&cluster, &["topic", "describe", "late"]).map(drop)
}

#[test]
fn the_most_recent_metadata_log_wins_if_all_voters_return() -> Result<()> {
    let (mut cluster, end) = crash_one_by_one(&plan(3)?)?;
    restore_undetectably(&cluster, 1)?;
    for id in [2, 3, 1] {
        cluster.spawn(id)?;
    }
    expect_everything(&mut cluster, end)
}

#[test]
fn a_controller_does_not_follow_a_log_that_contradicts_its_own() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 1, 3))?;
    let stale = cluster.active_controller()?;
    let others: Vec<i32> = cluster.controllers().into_iter().filter(|id| *id != stale).collect();
    let restored = others[0];
    let intact = others[1];
    snapshot(&mut cluster, restored)?;

    // The lost entries get a term that the stale and the restored controller would choose too.
    cluster.kill9(stale)?;
    cluster.wait("another active controller", TIMEOUT, |cluster| {
        Ok(cluster.active_controller().ok().filter(|id| others.contains(id)))
    })?;
    for topic in ["late", "later"] {
        cluster.create_topic(topic, 1, 1, &[])?;
    }
    for id in cluster.brokers().into_iter().chain([intact, restored]) {
        cluster.kill9(id)?;
    }

    restore_undetectably(&cluster, restored)?;
    cluster.spawn(restored)?;
    cluster.spawn(stale)?;
    wait_for_log(&mut cluster, restored, " ready")?;

    let printed = cluster.start_failing(intact, TIMEOUT)?;
    ensure!(printed.contains("lacks metadata that this one has committed"), "{printed}");
    cluster.spawn(intact)?;
    wait_for_log(&mut cluster, intact, " ready")?;
    ensure!(cluster.spec(intact).data_dir().join("__cluster_metadata.damaged-1").is_dir());
    Ok(())
}
