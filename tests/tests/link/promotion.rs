//! Planned and forced promotions, with transactions, producer ids and groups.

use std::io::{BufRead, BufReader};

use anyhow::Result;

use super::*;
use crate::link_kafka::reader::numbers;
use crate::link_kafka::writer::Writer;

#[test]
fn a_planned_promotion_waits_for_transactions_and_keeps_every_later_write() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    // Both clusters give their first producer the id 0.
    Writer::idempotent(&pair.source)?.write("orders", 0, 0..10)?;
    let writer = Writer::transactional(&pair.source, "app")?;
    writer.write("orders", 0, 100..110)?;
    writer.abort()?;
    writer.write("orders", 0, 10..20)?;

    let link = pair.link(&[])?;
    assert!(fails(&pair.target, "link promote old", 2)?.contains("--yes"));
    assert!(fails(&pair.target, "link promote old --yes --max-wait 2", 1)?.contains("a transaction in orders"));

    writer.commit()?;
    commit(&pair.source, "billing", "orders", 25)?;
    link.promote()?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(25));
    assert_eq!(numbers(&pair.wait_for_copy("orders")?), Vec::from_iter(0..20));

    Writer::idempotent(&pair.target)?.write("orders", 0, 20..30)?;
    let moved = Writer::transactional(&pair.target, "app")?;
    moved.write("orders", 0, 30..40)?;
    moved.commit()?;
    until(
        "the records",
        || Ok(numbers(&read(&pair.target, "orders", Isolation::Committed)?) == Vec::from_iter(0..40)),
    )?;
    link.run(&["verify"])?;

    Writer::idempotent(&pair.source)?.write("orders", 0, 900..901)?;
    until("the finding", || Ok(json(&pair.target, "doctor")?.to_string().contains("not copied before the promotion")))?;
    assert!(fails(&pair.target, "link verify old", 6)?.contains("offset 32: the source has further records"));

    link.run(&["delete", "--yes"])?;
    pair.target.restart(1)?;
    assert_eq!(numbers(&read(&pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..40));
    Ok(())
}

#[test]
fn the_command_outlasts_a_restart_of_its_broker() -> Result<()> {
    let mut pair = fixture::filled(&["orders"])?;
    let writer = Writer::transactional(&pair.source, "app")?;
    writer.write("orders", 0, 100..110)?;
    let link = pair.link(&[])?;

    let mut promote = spawn(&pair.target, "link promote old --yes")?;
    let mut lines = BufReader::new(promote.stderr.take().context("no pipe")?).lines().map_while(Result::ok);
    ensure!(lines.any(|line| line.contains("waiting for")), "the command has ended");
    pair.target.kill9(1)?;
    pair.target.start_node(1)?;
    writer.commit()?;

    let printed: Vec<String> = lines.collect();
    assert!(promote.wait()?.success(), "{printed:?}");
    assert_eq!(link.status()?["state"], "promoted");
    assert_eq!(numbers(&pair.wait_for_copy("orders")?), Vec::from_iter(0..110));
    Ok(())
}

#[test]
fn a_forced_promotion_aborts_what_is_open_in_the_copy() -> Result<()> {
    let mut pair = Pair::start(&nodes(1), &nodes(3))?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 0..5)?;

    // The second transaction holds the last stable offset between the first one's records and its marker.
    let first = Writer::transactional(&pair.source, "first")?;
    let second = Writer::transactional(&pair.source, "second")?;
    first.write("orders", 0, 100..105)?;
    second.write("orders", 0, 200..205)?;
    first.commit()?;

    let link = pair.link(&["-c", "replication.factor=3"])?;
    until("the open transaction", || Ok(bounds(&pair.target, "orders").is_ok_and(|bounds| bounds == (0, 10))))?;
    assert!(!json(&pair.target, "doctor")?.to_string().contains("hanging"));

    pair.source.pause(1)?;
    let foreseen = json(&pair.target, "link promote old --force --dry-run")?;
    let promoted = json(&pair.target, "link promote old --force --yes")?;
    assert_eq!(foreseen["aborted_transactions"], promoted["aborted_transactions"]);
    assert_eq!(promoted["topics"][0]["lag"], 6, "{promoted:#}");
    assert_eq!(promoted["aborted_transactions"][0]["first_offset"], 5, "{promoted:#}");
    assert_eq!(link.status()?["state"], "promoted");

    let leader = pair.target.leader("orders", 0)?;
    pair.target.kill9(leader)?;
    Writer::idempotent(&pair.target)?.write("orders", 0, 5..10)?;
    assert_eq!(numbers(&read(&pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..10));
    Ok(())
}

#[test]
fn group_offsets_follow_the_source_until_an_application_commits_here() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 0..100)?;
    for (group, offset) in [("billing", 40), ("moved", 10), ("ahead", 500), ("private", 1)] {
        commit(&pair.source, group, "orders", offset)?;
    }

    let link = pair.link(&["--exclude-groups", "private"])?;
    let has = |pair: &Pair, group: &str, offset: i64| {
        until(&format!("{group} at {offset}"), || Ok(committed(&pair.target, group, "orders")? == Some(offset)))
    };
    has(&pair, "billing", 40)?;
    has(&pair, "moved", 10)?;
    has(&pair, "ahead", 100)?;

    // A rewind that the coordinator has not seen happen.
    commit(&pair.target, "moved", "orders", 70)?;
    pair.target.stop(1)?;
    commit(&pair.source, "billing", "orders", 20)?;
    pair.target.start_node(1)?;
    has(&pair, "billing", 20)?;

    link.promote()?;
    assert_eq!(committed(&pair.target, "moved", "orders")?, Some(70));
    assert_eq!(committed(&pair.target, "private", "orders")?, Some(-1));
    Ok(())
}

#[test]
fn topics_are_promoted_one_set_at_a_time_and_links_chain() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    let writer = Writer::transactional(&pair.source, "app")?;
    for topic in ["first", "second"] {
        pair.source.create_topic(topic, 1, 1, &[])?;
        writer.write(topic, 0, 0..5)?;
    }
    writer.commit()?;

    let link = pair.link(&[])?;
    assert_eq!(run(&pair.target, "link promote old --topics first --yes -o name")?, "first\n");
    assert_eq!(link.status()?["state"], "active");
    writer.write("second", 0, 100..105)?;
    writer.abort()?;
    let moved = Writer::transactional(&pair.target, "app")?;
    moved.write("first", 0, 5..10)?;
    moved.commit()?;
    until(
        "the marker",
        || Ok(bounds(&pair.source, "second")? == (0, 12) && bounds(&pair.target, "first")? == (0, 12)),
    )?;
    pair.wait_for_bounds("second")?;

    let Pair { source: _running, target: middle } = pair;
    let chain = Pair { source: middle, target: Cluster::start(&nodes(1))? };
    let link = chain.link(&[])?;
    assert_eq!(numbers(&chain.wait_for_copy("first")?), Vec::from_iter(0..10));
    assert_eq!(numbers(&chain.wait_for_copy("second")?), Vec::from_iter(0..5));
    link.run(&["verify"])
}

#[test]
fn verify_leaves_out_the_partitions_that_were_added_after_the_promotion() -> Result<()> {
    let pair = fixture::filled(&["orders"])?;
    let link = pair.link(&[])?;
    link.promote()?;

    run(&pair.target, "topic alter orders --partitions 3 --yes")?;
    Writer::idempotent(&pair.target)?.write("orders", 2, 0..5)?;
    link.run(&["verify"])
}
