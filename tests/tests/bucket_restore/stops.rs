//! Snapshots that are written while brokers stop, or before all have started.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;

use super::{Bucket, TIERED, TIMEOUT, append, succeed, wait_for_log};
use crate::compaction::read_committed;
use crate::tiering::fixture::set_on;

fn two_brokers(bucket: &Bucket) -> Plan {
    bucket.configure(Plan::split(Peer::Millrace, 2, 1))
}

/// Creates a topic with one record.
fn create_on(cluster: &mut Cluster, broker: i32, name: &str, configs: &[(&str, &str)]) -> Result<()> {
    let assignment = vec![vec![broker]];
    cluster.create(&NewTopic { name, partitions: -1, replicas: -1, assignment, configs: configs.to_vec() })?;
    cluster.wait("the topic on the other broker", TIMEOUT, |cluster| {
        Ok(cluster.connect(3 - broker)?.partitions(name)?.pop())
    })?;
    append(cluster, name).map(drop)
}

#[test]
fn brokers_that_stop_in_turn_keep_all_end_offsets() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&two_brokers(&bucket))?;
    create_on(&mut old, 1, "local", &[])?;
    create_on(&mut old, 1, "late", &[TIERED, ("remote.log.copy.disable", "true")])?;
    create_on(&mut old, 2, "last", &[TIERED])?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    old.stop(1)?;
    append(&mut old, "last")?;
    fs::rename(bucket.path().join("claims"), bucket.scratch("claims"))?;
    succeed(&old, &["backup", "take-over", "--yes"])?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    old.stop(2)?;

    let (mut new, report) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    for (topic, end) in [("local", 1), ("late", 1), ("last", 2)] {
        assert_eq!(append(&mut new, topic)?, end, "{topic}");
    }
    assert!(report["changes"].to_string().contains("topic local: a partition had no leader"), "{report}");
    Ok(())
}

fn commit(cluster: &mut Cluster, group: &str, topic: &str, offset: i64) -> Result<()> {
    cluster.wait("a commit", TIMEOUT, |cluster| {
        let mut conn = cluster.connect_long_timeout(2)?;
        Ok((conn.commit(group, topic, offset)? == 0).then_some(()))
    })
}

#[test]
fn a_crashed_leader_continues_after_the_offsets_that_groups_have_read() -> Result<()> {
    const OFFSETS: &str = "__consumer_offsets";
    let bucket = Bucket::new()?;
    let plan = two_brokers(&bucket)
        .set("min.insync.replicas", "1")
        .set("offsets.topic.num.partitions", "1")
        .set("offsets.topic.replication.factor", "2")
        .set("share.coordinator.state.topic.num.partitions", "1")
        .set("share.coordinator.state.topic.replication.factor", "2")
        .set("share.coordinator.state.topic.min.isr", "1")
        .set("group.share.assignment.interval.ms", "0");
    let mut old = bucket.start(&plan)?;
    old.wait("the coordinator", TIMEOUT, |cluster| Ok(cluster.connect(1)?.coordinator("g").ok()))?;
    old.wait_in_sync(OFFSETS, TIMEOUT)?;
    lead(&mut old, OFFSETS, 2)?;
    old.connect(2)?.set_group_configs("workers", &[("share.auto.offset.reset", "earliest")])?;
    bucket.wait_for_whole_snapshot(&mut old)?;

    // No snapshot sees these topics with a leader.
    fs::rename(bucket.path().join("claims"), bucket.scratch("claims"))?;
    wait_for_log(&mut old, "failed to write a complete snapshot")?;
    for (topic, configs) in [("local", &[][..]), ("tiered", &[TIERED])] {
        create_on(&mut old, 2, topic, configs)?;
        commit(&mut old, "g", topic, 1)?;
        commit(&mut old, "wrong", topic, i64::MAX)?;
    }
    create_on(&mut old, 2, "jobs", &[TIERED])?;
    let mut member = ShareConsumer::join(old.connect_long_timeout(2)?, ("workers", "a"), "jobs")?;
    let acquired = member.fetch(&[], ACCEPT)?;
    member.acknowledge(&acquired, ACCEPT)?;
    old.kill9(2)?;

    fs::rename(bucket.scratch("claims"), bucket.path().join("claims"))?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    old.kill9(1)?;
    let (mut new, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    for topic in ["local", "tiered", "jobs"] {
        assert_eq!(append(&mut new, topic)?, 1, "{topic}");
    }
    Ok(())
}

/// A loaded machine can miss the time limits of a stop.
mod full {
    use millrace_tests::raw::{ProducePart, sample_batch};

    use super::*;
    use crate::bucket_restore::{LATEST, offset};

    fn uploading_at_stop(bucket: &Bucket) -> Plan {
        two_brokers(bucket).set("remote.log.manager.task.interval.ms", "3600000")
    }

    #[test]
    fn a_restore_that_is_repeated_without_a_broker_that_never_started_has_the_same_records() -> Result<()> {
        let bucket = Bucket::new()?;
        let mut old = bucket.start(&uploading_at_stop(&bucket))?;
        create_on(&mut old, 2, "orders", &[TIERED])?;
        old.stop(1)?;
        old.kill9(2)?;

        let (mut first, _) = bucket.restore(&bucket.plan(1), &[])?;
        bucket.wait_for_whole_snapshot(&mut first)?;
        first.kill9(1)?;

        let (mut second, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
        assert_eq!(append(&mut second, "orders")?, 1);
        assert_eq!(read_committed(&second, "orders", 0)?.len(), 2);
        Ok(())
    }

    #[test]
    fn the_last_snapshot_has_all_records_of_a_producer_that_keeps_running() -> Result<()> {
        for acks in [-1, 1] {
            let bucket = Bucket::new()?;
            let mut old = bucket.start(&bucket.plan(1))?;
            old.create_topic("orders", 1, 1, &[TIERED])?;
            append(&mut old, "orders")?;

            let mut conn = old.connect_long_timeout(1)?;
            let producer = std::thread::spawn(move || {
                let part = ProducePart { topic: "orders", partition: 0, batch: &sample_batch(100, 100) };
                let responses = (0..1_000_000).map_while(|_| conn.produce(&part, acks).ok());
                responses.take_while(|written| written.error == 0).count()
            });
            old.wait("the producer", TIMEOUT, |cluster| Ok((offset(cluster, "orders", LATEST)? > 1).then_some(())))?;
            old.stop(1)?;
            let acknowledged = 1 + producer.join().unwrap();

            let (mut new, _) = bucket.restore(&bucket.plan(1), &[])?;
            append(&mut new, "orders")?;
            assert_eq!(read_committed(&new, "orders", 0)?.len(), acknowledged + 1);
        }
        Ok(())
    }

    #[test]
    fn an_upload_that_fails_does_not_cancel_the_last_snapshot() -> Result<()> {
        let bucket = Bucket::new()?;
        let mut old = bucket.start(&uploading_at_stop(&bucket))?;
        create_on(&mut old, 1, "orders", &[TIERED])?;
        set_on(&mut old, 2, "rsm.config.url", &format!("file://{}", bucket.scratch("wrong")))?;
        old.restart(2)?;
        create_on(&mut old, 2, "stuck", &[TIERED])?;
        append(&mut old, "orders")?;
        old.stop(1)?;

        let (mut new, report) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
        assert_eq!(report["incomplete_partitions"], serde_json::json!(["stuck-0"]));
        append(&mut new, "orders")?;
        assert_eq!(read_committed(&new, "orders", 0)?.len(), 3);
        Ok(())
    }
}
