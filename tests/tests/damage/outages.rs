//! Intact replicas that return after an election has stopped waiting for them, and deletions before a crash.

use std::process::Command;

use anyhow::{Result, ensure};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest, TopicName};
use millrace_tests::cluster::{Cluster, NewTopic, Plane};
use millrace_tests::harness::program;

use super::histories::{TOPIC, expect_everywhere, plan, put, start, wait_for_isr};
use super::{TIMEOUT, succeed};
use crate::link_kafka::writer::Writer;

fn trim(cluster: &Cluster, leader: i32, offset: i64) -> Result<()> {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default().with_name(TopicName(TOPIC.into())).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);

    let response = cluster.connect_long_timeout(leader)?.request(2, &request)?;
    ensure!(response.topics[0].partitions[0].error_code == 0, "{response:?}");
    Ok(())
}

/// Broker 2 leads without broker 1, which has deleted the key `deleted` and has a record that broker 2 lacks.
fn lead_without_the_last_leader() -> Result<Cluster> {
    let mut cluster = start(&plan(), &[1, 2], "delete", "2")?;
    put(&cluster, &[("deleted", Some("1")), ("kept", Some("1"))])?;
    cluster.stop(2)?;
    wait_for_isr(&mut cluster, &[1])?;

    trim(&cluster, 1, 1)?;
    Writer::with(&cluster, &[("acks", "0")])?.write(TOPIC, 0, 0..1)?;
    wait_for_log_end(&mut cluster, 1, 3)?;
    cluster.stop(1)?;

    cluster.start_node(2)?;
    wait_for_isr(&mut cluster, &[2])?;
    Ok(cluster)
}

/// A debugging replica sees the records above the high watermark.
pub fn log_end(cluster: &Cluster, id: i32) -> Result<i64> {
    let partition = ListOffsetsPartition::default().with_timestamp(-1);
    let topic = ListOffsetsTopic::default().with_name(TopicName(TOPIC.into())).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-2).into()).with_topics(vec![topic]);
    Ok(cluster.connect(id)?.request(1, &request)?.topics[0].partitions[0].offset)
}

pub fn wait_for_log_end(cluster: &mut Cluster, id: i32, end: i64) -> Result<()> {
    cluster.wait(&format!("offset {end} on broker {id}"), TIMEOUT, |cluster| {
        Ok((log_end(cluster, id)? >= end).then_some(()))
    })
}

#[test]
fn a_returning_replica_keeps_its_deletion_and_gives_up_its_unacknowledged_write() -> Result<()> {
    let mut cluster = lead_without_the_last_leader()?;
    Writer::with(&cluster, &[("acks", "1")])?.write(TOPIC, 0, 1..3)?;

    cluster.start_node(1)?;
    cluster.wait("the deletion on the leader", TIMEOUT, |cluster| {
        Ok((cluster.connect(cluster.leader(TOPIC, 0)?)?.list_offset(TOPIC, 0, -2)? == (0, 1)).then_some(()))
    })?;
    expect_everywhere(&mut cluster, &[("1", "1"), ("2", "2"), ("kept", "1")])
}

fn log_start(cluster: &mut Cluster, id: i32) -> Result<i64> {
    cluster.wait("the log start offset", TIMEOUT, |cluster| {
        let (error, start) = cluster.connect(id)?.list_offset(TOPIC, 0, -2)?;
        Ok((error == 0).then_some(start))
    })
}

#[test]
fn a_replica_that_missed_a_deletion_repeats_it_before_it_leads() -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "delete", "2")?;
    put(&cluster, &[("a", Some("1")), ("b", Some("1"))])?;
    cluster.stop(2)?;
    trim(&cluster, 1, 2)?;
    cluster.stop(1)?;
    cluster.start_node(2)?;
    assert_eq!(log_start(&mut cluster, 2)?, 2);

    cluster.start_node(1)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("c", Some("1"))])?;
    expect_everywhere(&mut cluster, &[("c", "1")])
}

#[test]
fn a_replica_in_the_isr_repeats_the_retention_that_it_missed() -> Result<()> {
    let plan = plan().namespaces().set("log.initial.task.delay.ms", "0").set("log.retention.check.interval.ms", "100");
    let mut cluster = start(&plan, &[1, 2], "delete", "1")?;
    put(&cluster, &[("purged", Some("1"))])?;

    cluster.cut(1, 2, Plane::All)?;
    cluster.cut(2, 1, Plane::All)?;
    succeed(&cluster, &["topic", "alter", TOPIC, "-c", "retention.ms=1", "--yes"])?;
    cluster.wait("the deletion", TIMEOUT, |cluster| Ok((log_start(cluster, 1)? == 1).then_some(())))?;
    succeed(&cluster, &["topic", "alter", TOPIC, "-c", "retention.ms=-1"])?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    cluster.kill9(1)?;

    assert_eq!(log_start(&mut cluster, 2)?, 1);
    Ok(())
}

#[test]
fn a_replaced_leader_does_not_apply_a_retention_that_was_raised_since() -> Result<()> {
    const DAY_SECONDS: i64 = 86_400;
    // The topic has the default retention of 7 days. Only broker 1 has these, which expire after 5 and 15.
    const WITNESSES: [(&str, &str, i64); 2] = [("first", "432000000", 10), ("second", "1296000000", 20)];

    let plan = plan().namespaces().clocks();
    let plan = plan.set("log.initial.task.delay.ms", "0").set("log.retention.check.interval.ms", "100");
    let mut cluster = start(&plan, &[1, 2], "delete", "1")?;
    put(&cluster, &[("kept", Some("1"))])?;
    for (name, retention_ms, _) in WITNESSES {
        let configs = vec![("retention.ms", retention_ms)];
        cluster.create(&NewTopic { name, partitions: -1, replicas: -1, assignment: vec![vec![1]], configs })?;
        Writer::idempotent(&cluster)?.write(name, 0, 0..1)?;
    }

    for other in [2, cluster.controllers()[0]] {
        cluster.cut(1, other, Plane::All)?;
        cluster.cut(other, 1, Plane::All)?;
    }
    assert_eq!(log_start(&mut cluster, 2)?, 0);
    let mut alter = Command::new(program("millrace"));
    alter.args(["--bootstrap-server", &cluster.addr(2).to_string(), "topic", "alter", TOPIC, "-c", "retention.ms=-1"]);
    ensure!(alter.output()?.status.success());

    // By the second deletion, a whole retention check has run after the topic's former expiry.
    for (name, _, days) in WITNESSES {
        cluster.set_clock(1, days * DAY_SECONDS)?;
        cluster.wait("a retention check", TIMEOUT, |cluster| {
            Ok((cluster.connect(1)?.list_offset(name, 0, -2)? == (0, 1)).then_some(()))
        })?;
    }

    cluster.reset_clocks()?;
    cluster.heal()?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}

#[test]
fn a_deletion_spares_the_records_that_get_its_offsets_after_an_unclean_election() -> Result<()> {
    let mut cluster = start(&plan(), &[1, 2], "delete", "1")?;
    put(&cluster, &[("deleted", Some("1"))])?;
    cluster.stop(2)?;
    put(&cluster, &[("lost", Some("1")), ("lost", Some("2"))])?;
    trim(&cluster, 1, 3)?;
    cluster.stop(1)?;

    cluster.start_node(2)?;
    succeed(&cluster, &["leader", "elect", TOPIC, "--unclean", "--yes"])?;
    assert_eq!(log_start(&mut cluster, 2)?, 1);

    put(&cluster, &[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))])?;
    cluster.start_node(1)?;
    for _ in 0..2 {
        expect_everywhere(&mut cluster, &[("a", "1"), ("b", "1"), ("c", "1")])?;
    }
    Ok(())
}

#[test]
fn the_former_isr_leads_again_if_it_never_reached_the_replica_that_took_over() -> Result<()> {
    let mut cluster = start(&plan().namespaces(), &[1, 2], "delete", "1")?;
    put(&cluster, &[("kept", Some("1"))])?;
    let writer = Writer::with(&cluster, &[("acks", "1")])?;
    writer.write(TOPIC, 0, 0..1)?;
    put(&cluster, &[("0", None)])?;

    let controller = cluster.controllers()[0];
    cluster.kill9(controller)?;
    cluster.kill9(2)?;
    writer.write(TOPIC, 0, 1..2)?;
    cluster.kill9(1)?;
    cluster.spawn(controller)?;
    cluster.start_node(2)?;
    wait_for_isr(&mut cluster, &[2])?;

    cluster.cut(2, 1, Plane::Brokers)?;
    cluster.spawn(1)?;
    cluster.wait("the takeover", TIMEOUT, |cluster| {
        Ok((cluster.connect(2)?.partitions(TOPIC)?[0].leader == 1).then_some(()))
    })?;
    cluster.kill9(1)?;
    wait_for_isr(&mut cluster, &[2])
}

#[test]
fn a_deletion_survives_a_crash_just_after_its_response() -> Result<()> {
    const ROUNDS: i64 = 10;
    let mut cluster = start(&super::plan(1)?, &[1], "delete", "1")?;
    Writer::idempotent(&cluster)?.write(TOPIC, 0, 0..ROUNDS)?;

    for offset in 1..=ROUNDS {
        trim(&cluster, 1, offset)?;
        cluster.kill9(1)?;
        cluster.start_node(1)?;

        assert_eq!(log_start(&mut cluster, 1)?, offset);
    }
    Ok(())
}
