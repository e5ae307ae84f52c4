//! Turning tiering off for a topic whose replicas have different parts of it on their disks.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::tiering::EARLIEST;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer};
use millrace_wire::extensions::{DescribeTieringRequest, TieringCutRequest};

use super::fixture::{COPIED, TIMEOUT, TOPIC, check, configure, delete_records, label, start, wait_erased, write};

const THROTTLED: (&str, &str) = ("follower.replication.throttled.replicas", "*");
const THROTTLE: &str = "follower.replication.throttled.rate";

/// Broker 1 leads 3,000 uploaded records. No follower leaves the ISR because of its lag.
fn uploaded() -> Result<(Dir, Cluster)> {
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1).set("replica.lag.time.max.ms", "3600000"))?;
    cluster.create_topic(TOPIC, 1, 2, &[COPIED[0], THROTTLED])?;
    lead(&mut cluster, TOPIC, 1)?;
    write(&cluster, TOPIC, 0..3_000)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;
    Ok((bucket, cluster))
}

fn turn_off(cluster: &Cluster, confirmation: &str) -> Result<()> {
    configure(cluster, &["set", "topic", TOPIC, confirmation, "remote.storage.enable=false"])
}

/// Returns once a new broker 2 has only what follows the uploaded records.
fn replace_follower(cluster: &mut Cluster) -> Result<()> {
    cluster.stop(2)?;
    fs::remove_dir_all(cluster.spec(2).data_dir())?;
    cluster.start_node(2)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

/// Why the broker keeps its records; `None` once the topic is not tiered.
fn retained_on(cluster: &Cluster, broker: i32) -> Result<Option<String>> {
    let request = DescribeTieringRequest { topics: vec![TOPIC.to_owned()] };
    Ok(cluster.connect(broker)?.request(0, &request)?.replicas.pop().map(|replica| replica.retained_for))
}

fn wait_untiered(cluster: &mut Cluster) -> Result<()> {
    cluster.wait("the end of tiering", TIMEOUT, |cluster| Ok(retained_on(cluster, 2)?.is_none().then_some(())))
}

#[test]
fn a_failover_prefers_the_follower_with_history() -> Result<()> {
    let (_bucket, mut cluster) = start(Plan::split(Peer::Millrace, 3, 1))?;
    cluster.create_topic(TOPIC, 1, 3, &COPIED)?;
    lead(&mut cluster, TOPIC, 2)?;
    lead(&mut cluster, TOPIC, 1)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_uploaded(TOPIC, 0, TIMEOUT)?;
    replace_follower(&mut cluster)?;

    // DeleteRecords returns once the controller has the reports of broker 2.
    cluster.create_topic("clock", 1, 3, &[])?;
    lead(&mut cluster, "clock", 2)?;
    write(&cluster, "clock", 0..1)?;
    delete_records(&cluster, "clock", 1)?;

    cluster.stop(1)?;
    check(&cluster, TOPIC, 0..100)?;
    assert_eq!(cluster.leader(TOPIC, 0)?, 3);
    Ok(())
}

#[test]
fn a_leader_without_history_gets_it_from_its_follower() -> Result<()> {
    let (bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    lead(&mut cluster, TOPIC, 2)?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    configure(&cluster, &["unset", "topic", TOPIC, "remote.log.delete.on.disable"])?;
    write(&cluster, TOPIC, 3_000..3_100)?;
    wait_erased(&mut cluster, &bucket, &label(0))?;

    cluster.stop(1)?;
    check(&cluster, TOPIC, 0..3_100)
}

#[test]
fn a_stopped_replica_with_the_only_history_is_awaited() -> Result<()> {
    let (_bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    cluster.stop(1)?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    write(&cluster, TOPIC, 3_000..3_100)?;
    check(&cluster, TOPIC, 0..3_100)?;
    assert_eq!(retained_on(&cluster, 2)?.as_deref(), Some("disabling"));

    cluster.start_node(1)?;
    wait_untiered(&mut cluster)?;
    cluster.stop(1)?;
    check(&cluster, TOPIC, 0..3_100)
}

#[test]
fn it_ends_without_the_bucket_beside_an_empty_follower() -> Result<()> {
    let (bucket, mut cluster) = uploaded()?;
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    cluster.stop(2)?;
    cluster.stop(1)?;
    fs::remove_dir_all(cluster.spec(2).data_dir())?;
    fs::remove_dir_all(bucket.path())?;
    fs::create_dir(bucket.path())?;
    cluster.start_node(1)?;
    cluster.start_node(2)?;
    write(&cluster, TOPIC, 3_000..3_100)?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    wait_untiered(&mut cluster)?;
    cluster.stop(1)?;
    check(&cluster, TOPIC, 3_000..3_100)
}

#[test]
fn a_failover_during_the_copy_loses_nothing() -> Result<()> {
    let (_bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    configure(&cluster, &["set", "broker", "2", &format!("{THROTTLE}=1")])?;
    configure(&cluster, &["set", "topic", TOPIC, "min.insync.replicas=2"])?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    cluster.wait("a smaller ISR", TIMEOUT, |cluster| Ok((cluster.leaders(TOPIC)?[0].isr == [1]).then_some(())))?;
    cluster.kill9(1)?;
    check(&cluster, TOPIC, 0..3_000)?;

    configure(&cluster, &["unset", "broker", "2", THROTTLE])?;
    cluster.start_node(1)?;
    wait_untiered(&mut cluster)?;
    check(&cluster, TOPIC, 0..3_000)
}

#[test]
fn a_follower_without_history_is_out_of_the_isr_until_it_has_copied_it() -> Result<()> {
    let (_bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    configure(&cluster, &["set", "broker", "2", &format!("{THROTTLE}=1")])?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    cluster.wait("a smaller ISR", TIMEOUT, |cluster| Ok((cluster.leaders(TOPIC)?[0].isr == [1]).then_some(())))?;
    write(&cluster, TOPIC, 3_000..3_100)?;

    // The follower's start takes part in the election.
    cluster.restart(1)?;
    cluster.wait("broker 1 to lead", TIMEOUT, |cluster| Ok((cluster.leaders(TOPIC)?[0].leader == 1).then_some(())))?;

    configure(&cluster, &["unset", "broker", "2", THROTTLE])?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    wait_untiered(&mut cluster)?;
    cluster.stop(1)?;
    check(&cluster, TOPIC, 0..3_100)
}

/// Broker 2 has only the last records, and is no replica while tiering ends. It is one again, and still stopped.
fn outdated_follower(later_change: &[&str]) -> Result<(Dir, Cluster)> {
    let (bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    write(&cluster, TOPIC, 3_000..3_100)?;
    cluster.stop(2)?;
    assert_eq!(cluster.connect(1)?.reassign(TOPIC, 0, Some(&[1]))?, 0);

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    cluster.wait("the end of tiering", TIMEOUT, |cluster| Ok(retained_on(cluster, 1)?.is_none().then_some(())))?;
    configure(&cluster, later_change)?;

    assert_eq!(cluster.connect(1)?.reassign(TOPIC, 0, Some(&[1, 2]))?, 0);
    Ok((bucket, cluster))
}

/// The confirmation is removed, or tiering is on again and uploads nothing yet.
const LATER_CHANGES: [&[&str]; 2] = [
    &["unset", "topic", TOPIC, "remote.log.delete.on.disable"],
    &["set", "topic", TOPIC, "remote.storage.enable=true", "remote.copy.lag.ms=3600000"],
];

fn check_both_replicas(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    check(cluster, TOPIC, 0..3_100)?;
    cluster.stop(1)?;
    check(cluster, TOPIC, 0..3_100)
}

#[test]
fn a_replica_that_missed_the_end_of_tiering_copies_the_history() -> Result<()> {
    for change in LATER_CHANGES {
        let (_bucket, mut cluster) = outdated_follower(change)?;
        cluster.start_node(2)?;
        check_both_replicas(&mut cluster)?;
    }
    Ok(())
}

#[test]
fn a_replica_that_missed_the_end_of_tiering_deletes_nothing_through_an_election() -> Result<()> {
    for change in LATER_CHANGES {
        let (_bucket, mut cluster) = outdated_follower(change)?;
        cluster.kill9(1)?;
        cluster.start_node(2)?;
        cluster.start_node(1)?;
        check_both_replicas(&mut cluster)?;
    }
    Ok(())
}

/// The follower has evicted all records, and the leader would do so in its next round.
fn evicted_on_follower() -> Result<(Dir, Cluster)> {
    let (bucket, mut cluster) = uploaded()?;
    cluster.create_topic("clock", 1, 2, &COPIED)?;
    write(&cluster, "clock", 0..1)?;
    cluster.wait_uploaded("clock", 0, TIMEOUT)?;

    // The leader has no scheduled round after its start.
    let spec = cluster.spec(1).clone().set("remote.log.manager.task.interval.ms", "3600000");
    *cluster.spec_mut(1)? = spec.set("remote.log.erasure.deadline.ms", "360000000");
    cluster.stop(1)?;
    configure(&cluster, &["set", "topic", "clock", "local.retention.ms=1"])?;
    cluster.start_node(1)?;
    cluster.wait("the leader's eviction", TIMEOUT, |cluster| {
        cluster
            .connect(1)?
            .request(0, &TieringCutRequest { id: TieringCutRequest::UPLOAD_NOW, ..Default::default() })?;
        Ok((cluster.connect(1)?.log_bytes("clock")? == 0).then_some(()))
    })?;
    lead(&mut cluster, TOPIC, 1)?;

    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;
    cluster.wait("the follower's eviction", TIMEOUT, |cluster| {
        Ok((cluster.connect(2)?.log_bytes(TOPIC)? == 0).then_some(()))
    })?;
    Ok((bucket, cluster))
}

#[test]
fn a_local_retention_that_the_same_change_raises_counts() -> Result<()> {
    let (_bucket, mut cluster) = evicted_on_follower()?;
    configure(&cluster, &["set", "topic", TOPIC, "remote.log.delete.on.disable=true"])?;

    turn_off(&cluster, "local.retention.ms=3600000")?;
    wait_untiered(&mut cluster)?;
    check(&cluster, TOPIC, 0..3_000)
}

#[test]
fn the_local_retention_of_a_stopped_replica_does_not_run_on() -> Result<()> {
    let (_bucket, mut cluster) = uploaded()?;
    replace_follower(&mut cluster)?;
    cluster.stop(1)?;
    configure(&cluster, &["set", "topic", TOPIC, "local.retention.ms=1"])?;

    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    cluster.start_node(1)?;
    wait_untiered(&mut cluster)?;
    check(&cluster, TOPIC, 0..3_000)
}

#[test]
fn a_follower_that_has_evicted_before_its_leader_copies_nothing() -> Result<()> {
    let (_bucket, mut cluster) = evicted_on_follower()?;
    turn_off(&cluster, "remote.log.delete.on.disable=true")?;
    write(&cluster, TOPIC, 3_000..3_100)?;
    wait_untiered(&mut cluster)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST)?.offset, 3_000);
    assert!(!cluster.log_text(2).contains("copying the partition again"));

    cluster.restart(2)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert!(!cluster.log_text(2).contains("copying the partition again"));
    check(&cluster, TOPIC, 3_000..3_100)
}

#[test]
fn the_policy_of_msk_confirms_it_too() -> Result<()> {
    let (_bucket, cluster) = uploaded()?;
    assert!(turn_off(&cluster, "remote.log.msk.disable.policy=None").is_err());

    turn_off(&cluster, "remote.log.msk.disable.policy=Delete")?;
    write(&cluster, TOPIC, 3_000..3_100)?;
    check(&cluster, TOPIC, 0..3_100)
}
