//! A broker of the source that has lost its controller still serves its old metadata, and the partitions that it led.

use anyhow::Result;
use millrace_tests::cluster::{NewTopic, Plane, failover};

use super::*;
use crate::link_kafka::reader::numbers;
use crate::link_kafka::writer::Writer;

/// The link knows only the former leader's address. The copy has the records 0 to 9, and the source 0 to 19.
fn with_former_leader() -> Result<(Pair, Link, Writer)> {
    let source = Plan::split(Peer::Millrace, 2, 1).namespaces().set("offsets.topic.replication.factor", "1");
    let mut pair = Pair::start(&source, &nodes(1))?;
    pair.source.create_topic("orders", 1, 2, &[("min.insync.replicas", "1")])?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 0..10)?;

    let former = pair.source.leader("orders", 0)?;
    let successor = pair.source.brokers().into_iter().find(|id| *id != former).context("no other broker")?;
    let link = Link::create(&pair.target, &pair.source.addr(former).to_string(), &FAST)?;
    pair.wait_for_bounds("orders")?;

    let controller = pair.source.controllers()[0];
    pair.source.cut(former, controller, Plane::All)?;
    pair.source.cut(controller, former, Plane::All)?;
    let is_leader = |id| Ok(pair.source.connect(id)?.partitions("orders")?[0].leader == successor);
    until("the new leader", || is_leader(successor))?;

    let writer = Writer::with(&pair.source, &[("bootstrap.servers", &pair.source.addr(successor).to_string())])?;
    writer.write("orders", 0, 10..20)?;
    assert!(!is_leader(former)?);
    Ok((pair, link, writer))
}

fn wait_for_end(pair: &Pair, end: i64) -> Result<()> {
    let waited = until("the copy's end", || Ok(bounds(&pair.target, "orders").is_ok_and(|it| it == (0, end))));
    waited.with_context(|| format!("{:?}", json(&pair.target, "link status")))
}

#[test]
fn a_copy_leaves_a_former_leader_and_reports_no_truncation() -> Result<()> {
    let (mut pair, link, writer) = with_former_leader()?;
    wait_for_end(&pair, 20)?;

    // After a restart the link first reaches the former leader again, whose log ends before the copy.
    pair.target.restart(1)?;
    writer.write("orders", 0, 20..30)?;
    wait_for_end(&pair, 30)?;

    assert_eq!(link.status()?["topics"][0]["state"], "copying");
    assert_eq!(numbers(&read(&pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..30));
    Ok(())
}

#[test]
fn a_promotion_does_not_compare_with_a_former_leader() -> Result<()> {
    let (pair, link, _writer) = with_former_leader()?;

    link.promote()?;
    assert_eq!(numbers(&read(&pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..20));
    Ok(())
}

/// The fetcher waits for the paused leader, and so does not see that its successor has other records.
#[test]
fn a_copy_takes_no_offsets_from_an_unclean_leader_that_it_has_not_noticed() -> Result<()> {
    let source = Plan::split(Peer::Millrace, 3, 1).set("offsets.topic.num.partitions", "1");
    let mut pair = Pair::start(&source.set("min.insync.replicas", "1"), &nodes(1))?;
    let configs = vec![("unclean.leader.election.enable", "true")];
    pair.source.create(&NewTopic {
        name: "orders",
        partitions: -1,
        replicas: -1,
        assignment: vec![vec![2, 3]],
        configs,
    })?;
    pair.source.wait_in_sync("orders", TIMEOUT)?;
    until("the coordinator", || Ok(pair.source.connect(1)?.coordinator("billing").is_ok()))?;
    pair.source.wait_in_sync("__consumer_offsets", TIMEOUT)?;
    failover::lead(&mut pair.source, "__consumer_offsets", 1)?;

    Writer::idempotent(&pair.source)?.write("orders", 0, 0..4)?;
    commit(&pair.source, "billing", "orders", 4)?;
    pair.source.stop(3)?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 4..10)?;

    // Only `link status` begins a round, so none waits for the paused broker.
    let link =
        Link::create(&pair.target, &pair.source.addr(1).to_string(), &["-c", "refresh.topics.interval.seconds=3600"])?;
    let copied_offset = |target: &Cluster| link.status().and_then(|_| committed(target, "billing", "orders"));
    pair.wait_for_bounds("orders")?;
    until("the offset", || Ok(copied_offset(&pair.target)? == Some(4)))?;

    pair.source.pause(2)?;
    pair.source.start_node(3)?;
    until("the election", || Ok(pair.source.connect(3)?.partitions("orders")?[0].leader == 3))?;
    Writer::with(&pair.source, &[("bootstrap.servers", &pair.source.addr(3).to_string())])?.write(
        "orders",
        0,
        500..503,
    )?;
    commit(&pair.source, "billing", "orders", 7)?;

    assert_eq!(copied_offset(&pair.target)?, Some(4));
    link.wait_for_topic("orders", "failed")?;
    assert_eq!(copied_offset(&pair.target)?, Some(4));
    pair.source.kill9(2)
}
