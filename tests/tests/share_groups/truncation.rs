//! After an unclean election, new records get offsets that the group has finished.

use std::path::Path;

use anyhow::{Result, ensure};
use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};
use millrace_tests::cluster::{Cluster, NewTopic, Plan, failover};
use millrace_tests::harness::{Peer, kafka_tool, repo_root};
use millrace_tests::raw::{Batch, ProducePart};

use super::tools::millrace;
use super::{STATE, TIMEOUT, configure, consumer, range};

/// Brokers 2 and 3 have topic `t` with the offsets 0 to 3, and then broker 3 stops. Broker 1 is the only coordinator.
fn start() -> Result<Cluster> {
    start_from(Plan::split(Peer::Millrace, 3, 1))
}

fn start_from(plan: Plan) -> Result<Cluster> {
    let plan = plan
        .set("offsets.topic.num.partitions", "1")
        .set("share.coordinator.state.topic.num.partitions", "1")
        .set("share.coordinator.state.topic.min.isr", "1")
        .set("min.insync.replicas", "1")
        .set("group.share.assignment.interval.ms", "0");
    let mut cluster = Cluster::start(&plan)?;
    let assignment = vec![vec![2, 3]];
    cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment, configs: Vec::new() })?;
    configure(&cluster, &[("share.auto.offset.reset", "earliest")])?;

    let coordinator = cluster.wait("the coordinator", TIMEOUT, |c| Ok(c.connect(1)?.coordinator("g").ok()))?;
    let mut first = ShareConsumer::join(cluster.connect(coordinator)?, ("g", "first"), "t")?;
    first.read(std::iter::empty());
    first.request.max_wait_ms = 0;
    first.fetch(&[], ACCEPT)?;
    first.leave()?;
    for topic in ["__consumer_offsets", STATE] {
        cluster.wait_in_sync(topic, TIMEOUT)?;
        failover::lead(&mut cluster, topic, 1)?;
    }

    cluster.wait_in_sync("t", TIMEOUT)?;
    produce(&cluster, 2, 4)?;
    cluster.stop(3)?;
    Ok(cluster)
}

fn produce(cluster: &Cluster, leader: i32, count: usize) -> Result<()> {
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let batch = Batch::of_values(std::iter::repeat_n(&b"v"[..], count), now_ms).encode();
    let error = cluster.connect(leader)?.produce(&ProducePart { topic: "t", partition: 0, batch: &batch }, -1)?.error;
    ensure!(error == 0, "Produce: error {error}");
    Ok(())
}

/// Stops the `leader`, and elects the stopped `successor`.
fn elect_unclean(cluster: &mut Cluster, leader: i32, successor: i32) -> Result<()> {
    cluster.stop(leader)?;
    cluster.start_node(successor)?;
    let printed = millrace(cluster, "leader elect t --unclean --yes")?;
    wait_for_leader(cluster, successor).map_err(|error| error.context(printed))
}

fn wait_for_leader(cluster: &mut Cluster, leader: i32) -> Result<()> {
    cluster.wait("the leader", TIMEOUT, |cluster| {
        let is_leader = cluster.connect(leader)?.partitions("t")?.iter().any(|view| view.leader == leader);
        Ok(is_leader.then_some(()))
    })
}

fn consumer_at(cluster: &Cluster, leader: i32, member: &str) -> Result<ShareConsumer> {
    let mut consumer = consumer(cluster, member)?;
    consumer.conn = cluster.connect_long_timeout(leader)?;
    Ok(consumer)
}

/// Kafka's consumer accepts exactly `count` records.
fn work(cluster: &Cluster, count: usize) -> Result<()> {
    let source = repo_root().join("tests/tests/share_groups/Worker.java").display().to_string();
    let printed = kafka_tool(&[], &source, &[cluster.addr(1).to_string(), count.to_string()])?;
    ensure!(printed.lines().any(|line| line == format!("seen {count}")), "{printed}");
    Ok(())
}

#[test]
fn kafkas_consumer_receives_the_records_that_replace_lost_ones() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;
    work(&cluster, 10)?;

    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 8)?;
    work(&cluster, 8)
}

/// The group finishes its records on the `previous` broker, and has no consumer again until after the election.
pub fn elect_unclean_after_an_upgrade(previous: &Path) -> Result<()> {
    let mut cluster = start_from(Plan::split(Peer::Millrace, 3, 1).binary(previous))?;
    produce(&cluster, 2, 6)?;
    work(&cluster, 10)?;

    for id in [101, 1, 2, 3] {
        cluster.spec_mut(id)?.binary = None;
    }
    cluster.restart(101)?;
    cluster.restart(1)?;

    // Each broker must register with this release. They never run together, so broker 3 stays behind.
    cluster.restart(2)?;
    for topic in ["__consumer_offsets", STATE] {
        cluster.wait("broker 1 in the ISR", TIMEOUT, |cluster| {
            Ok(cluster.leaders(topic)?[0].isr.contains(&1).then_some(()))
        })?;
    }
    cluster.stop(2)?;
    cluster.start_node(3)?;
    let warning = "share groups skip new records after an unclean election";
    cluster.wait("the warning", TIMEOUT, |cluster| Ok(millrace(cluster, "doctor")?.contains(warning).then_some(())))?;

    let mut conn = cluster.connect(1)?;
    let level = conn.levels()?.highest("millrace.version");
    assert_eq!(conn.update_feature("millrace.version", level)?.0, 0);
    millrace(&cluster, "leader elect t --unclean --yes")?;
    wait_for_leader(&mut cluster, 3)?;

    produce(&cluster, 3, 8)?;
    work(&cluster, 8)
}

#[test]
fn a_group_that_was_reset_to_lost_records_receives_their_replacements() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;
    millrace(&cluster, "group reset-offsets g --topic t --to-latest --yes")?;

    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 8)?;
    assert_eq!(consumer_at(&cluster, 3, "after")?.fetch(&[], ACCEPT)?, [range(4, 11, 1)]);
    Ok(())
}

#[test]
fn a_reset_after_an_unclean_election_stays() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;
    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 8)?;
    millrace(&cluster, "group reset-offsets g --topic t --to-latest --yes")?;

    produce(&cluster, 3, 1)?;
    assert_eq!(consumer_at(&cluster, 3, "after")?.fetch(&[], ACCEPT)?, [range(12, 12, 1)]);
    Ok(())
}

#[test]
fn only_the_states_of_lost_records_are_forgotten() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;
    let mut before = consumer_at(&cluster, 2, "before")?;
    assert_eq!(before.fetch(&[], ACCEPT)?, [range(0, 9, 1)]);
    before.acknowledge(&[range(0, 0, 1), range(2, 5, 1), range(8, 9, 1)], ACCEPT)?;

    // The log is still shorter than the state.
    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 1)?;
    let mut after = consumer_at(&cluster, 3, "after")?;
    assert_eq!(after.fetch(&[], ACCEPT)?, [range(1, 1, 1), range(4, 4, 1)]);
    after.acknowledge(&[range(1, 1, 1), range(4, 4, 1)], ACCEPT)?;

    // Neither another epoch nor the coordinator's replay brings the old states back, or repeats the truncation.
    cluster.stop(3)?;
    cluster.restart(1)?;
    cluster.start_node(3)?;
    wait_for_leader(&mut cluster, 3)?;
    produce(&cluster, 3, 7)?;
    assert_eq!(consumer_at(&cluster, 3, "last")?.fetch(&[], ACCEPT)?, [range(5, 11, 1)]);
    Ok(())
}

#[test]
fn a_second_unclean_election_brings_back_records_that_the_group_has_not_received() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;

    // The records of the second history have two epochs.
    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 2)?;
    cluster.restart(3)?;
    wait_for_leader(&mut cluster, 3)?;
    produce(&cluster, 3, 2)?;
    let mut between = consumer_at(&cluster, 3, "between")?;
    assert_eq!(between.fetch(&[], ACCEPT)?, [range(0, 7, 1)]);
    between.acknowledge(&[range(0, 7, 1)], ACCEPT)?;

    elect_unclean(&mut cluster, 3, 2)?;
    assert_eq!(consumer_at(&cluster, 2, "after")?.fetch(&[], ACCEPT)?, [range(4, 9, 1)]);
    Ok(())
}

#[test]
fn the_first_log_returns_with_an_epoch_that_the_second_never_had() -> Result<()> {
    let mut cluster = start()?;
    cluster.restart(2)?;
    wait_for_leader(&mut cluster, 2)?;
    produce(&cluster, 2, 6)?;

    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 8)?;
    work(&cluster, 12)?;

    elect_unclean(&mut cluster, 3, 2)?;
    work(&cluster, 6)
}

#[test]
fn the_first_log_returns_after_an_empty_one_has_led() -> Result<()> {
    let mut cluster = start()?;
    produce(&cluster, 2, 6)?;
    std::fs::remove_dir_all(cluster.spec(3).data_dir())?;

    elect_unclean(&mut cluster, 2, 3)?;
    produce(&cluster, 3, 8)?;
    let mut between = consumer_at(&cluster, 3, "between")?;
    assert_eq!(between.fetch(&[], ACCEPT)?, [range(0, 7, 1)]);
    between.acknowledge(&[range(0, 7, 1)], ACCEPT)?;

    elect_unclean(&mut cluster, 3, 2)?;
    assert_eq!(consumer_at(&cluster, 2, "after")?.fetch(&[], ACCEPT)?, [range(0, 9, 1)]);
    Ok(())
}
