//! A restore has a committed prefix of each partition, and each transaction whole or not at all.

use anyhow::Result;
use millrace_tests::raw::{ProducePart, sample_batch};
use rdkafka::producer::Producer;
use serde_json::json;

use super::load::{self, Counts, TOPICS, check, committed_offset, destroy_under_load};
use super::{
    Bucket, EARLIEST, LATEST, LATEST_TIERED, TIERED, TIMEOUT, append, destroy, offset, succeed, wait_for_offset,
};
use crate::compaction::read_committed;
use crate::transactions::producer;

/// Restores three nodes onto `nodes`, and those onto one again.
fn restores_twice(nodes: i32, flags: &[&str]) -> Result<()> {
    let bucket = Bucket::new()?;
    let mut first = bucket.start(&bucket.plan(3))?;
    load::create_topics(&mut first)?;
    first.create_topic("local", 1, 3, &[])?;
    append(&mut first, "local")?;
    let acknowledged = destroy_under_load(&bucket, &mut first, Counts::default())?;

    let (mut second, report) = bucket.restore(&bucket.plan(nodes), flags)?;
    assert_eq!((&report["partial"], &report["incomplete_partitions"]), (&json!(false), &json!([])));
    assert_eq!((&report["topics"], &report["empty_topics"]), (&json!(TOPICS), &json!(["local"])));
    let lowered = report["changes"].to_string().contains("topic events: replication factor lowered from 3 to 1");
    assert_eq!(lowered, nodes == 1, "{report}");

    let counts = check(&mut second, acknowledged)?;
    second.wait_in_sync("local", TIMEOUT)?;
    assert_eq!((offset(&mut second, "local", EARLIEST)?, append(&mut second, "local")?), (1, 1));
    let acknowledged = destroy_under_load(&bucket, &mut second, counts)?;

    let (mut third, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    check(&mut third, acknowledged)?;
    assert_eq!(offset(&mut third, "local", LATEST)?, 2);
    Ok(())
}

#[test]
fn transactions_are_whole_after_a_crash_under_load() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(3))?;
    load::create_topics(&mut old)?;
    let acknowledged = destroy_under_load(&bucket, &mut old, Counts::default())?;

    let (mut new, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    check(&mut new, acknowledged).map(drop)
}

mod full {
    #[test]
    fn three_nodes_are_restored_onto_one() -> anyhow::Result<()> {
        super::restores_twice(1, &["--brokers=1"])
    }

    #[test]
    fn three_nodes_are_restored_onto_three() -> anyhow::Result<()> {
        super::restores_twice(3, &[])
    }
}

#[test]
fn a_long_transaction_leaves_a_choice_between_a_whole_and_a_newer_snapshot() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    load::create_topics(&mut old)?;
    old.create_topic("other", 1, 1, &[TIERED])?;
    let long = producer(&old, "long", "600000")?;
    bucket.wait_for_whole_snapshot(&mut old)?;

    load::begin(&long, "long", "open")?;
    long.flush(TIMEOUT)?;
    append(&mut old, "other")?;
    wait_for_offset(&mut old, "other", LATEST_TIERED, 0)?;
    bucket.wait_for_snapshot(&mut old, "-partial")?;
    drop(long);
    destroy(&mut old)?;

    let newest = bucket.list("snapshots").pop().unwrap();
    let (_, out, _) = bucket.try_restore(bucket.scratch("unused"), &["--dry-run"])?;
    assert!(out.contains(&format!("may tear transactions: --snapshot {newest}")) && !out.contains("partial:"), "{out}");

    let (mut new, report) = bucket.restore(&bucket.plan(1), &["--snapshot", &newest])?;
    assert!(report["partial"] == true && report["incomplete_partitions"].to_string().contains("events-0"), "{report}");
    assert_eq!((offset(&mut new, "other", LATEST)?, offset(&mut new, TOPICS[0], LATEST)?), (1, 2));
    assert_eq!(read_committed(&new, "other", 0)?.len(), 1);

    load::commit_last(&new)?;
    let keys: Vec<_> = read_committed(&new, TOPICS[0], 0)?.into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["last", "last-latest"]);
    Ok(())
}

#[test]
fn a_topic_that_delays_its_uploads_keeps_its_offsets() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    old.create_topic("late", 1, 1, &[TIERED, ("remote.log.copy.disable", "true")])?;
    append(&mut old, "late")?;
    committed_offset(&mut old, "group", "late")?;
    assert_eq!(old.connect_long_timeout(1)?.commit("group", "late", 1)?, 0);
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let (mut new, report) = bucket.restore(&bucket.plan(1), &[])?;
    assert_eq!(report["incomplete_partitions"], json!(["late-0"]));
    assert_eq!((committed_offset(&mut new, "group", "late")?, append(&mut new, "late")?), (1, 1));
    assert_eq!(read_committed(&new, "late", 0)?.len(), 1);
    Ok(())
}

#[test]
fn a_backlog_without_transactions_delays_no_transaction_in_other_topics() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1).set("remote.log.manager.copy.max.bytes.per.second", "1000000"))?;
    load::create_topics(&mut old)?;
    old.create_topic("backlog", 1, 1, &[])?;
    append(&mut old, "backlog")?;
    let part = ProducePart { topic: "backlog", partition: 0, batch: &sample_batch(500_000, 100_000) };
    let mut conn = old.connect_long_timeout(1)?;
    for _ in 0..400 {
        assert_eq!(conn.produce(&part, -1)?.error, 0);
    }

    succeed(&old, &["topic", "alter", "backlog", "-c", "remote.storage.enable=true"])?;
    load::commit_last(&old)?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let (mut new, report) = bucket.restore(&bucket.plan(1), &[])?;
    offset(&mut new, TOPICS[0], LATEST)?;
    assert_eq!((&report["partial"], &report["incomplete_partitions"]), (&json!(false), &json!(["backlog-0"])));
    let keys: Vec<_> = read_committed(&new, TOPICS[0], 0)?.into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["last", "last-latest"]);
    Ok(())
}
