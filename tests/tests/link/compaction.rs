//! Copies of compacted topics whose source removes tombstones early.

use millrace_tests::harness::Dir;
use rdkafka::producer::BaseRecord;

use super::fixture::{names, wait_for_finding};
use super::*;
use crate::link_kafka::clusters::copy_dir;
use crate::link_kafka::writer::Writer;

const SHORT_MS: &str = "1000";
const LONG_MS: &str = "172800000";
const COMPARE_KEYS: [&str; 2] = ["-c", "compare.keys.topics=tab.*"];

fn with_table(retention_ms: &str) -> Result<Pair> {
    let mut pair = Pair::single_nodes()?;
    let eager = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    pair.source.create_topic("table", 1, 1, &[&eager[..], &[("delete.retention.ms", retention_ms)]].concat())?;
    Ok(pair)
}

/// Copies the keys 0 to 2, and pauses the link.
fn paused(retention_ms: &str, flags: &[&str]) -> Result<(Pair, Link)> {
    let mut pair = with_table(retention_ms)?;
    Writer::with(&pair.source, &[])?.write("table", 0, 0..3)?;
    let link = pair.link(flags)?;
    pair.wait_for_bounds("table")?;

    // The restart ends the fetch that is waiting at the source.
    link.run(&["pause"])?;
    pair.target.restart(1)?;
    Ok((pair, link))
}

fn retain_tombstones(source: &Cluster, ms: &str) -> Result<()> {
    run(source, &format!("topic alter table -c delete.retention.ms={ms} --yes")).map(drop)
}

/// Deletes a key, and waits until its tombstone is gone too.
fn erase(source: &Cluster, key: &str) -> Result<()> {
    let writer = Writer::with(source, &[])?;
    writer.send(BaseRecord::to("table").key(key))?;
    writer.flush()?;

    until("the tombstone's removal", || {
        writer.write("table", 0, 2..3)?;
        Ok(read(source, "table", Isolation::Committed)?.iter().all(|record| record.key.as_deref() != Some(key)))
    })
}

fn fails_on_resume(link: &Link) -> Result<()> {
    link.run(&["resume"])?;
    until("the copy's failure", || Ok(link.status()?["topics"][0]["state"] == "failed"))?;
    assert!(link.status()?["topics"][0]["error"].to_string().contains("delete.retention.ms"));
    Ok(())
}

#[test]
fn raising_the_retention_of_tombstones_does_not_hide_a_missed_one() -> Result<()> {
    let (pair, link) = paused(SHORT_MS, &[])?;
    erase(&pair.source, "1")?;
    retain_tombstones(&pair.source, LONG_MS)?;
    fails_on_resume(&link)?;

    // By now the link knows the raised value.
    fails_on_resume(&link)
}

#[test]
fn lowering_the_retention_of_tombstones_fails_a_copy_that_is_behind() -> Result<()> {
    let (pair, link) = paused(LONG_MS, &[])?;
    retain_tombstones(&pair.source, SHORT_MS)?;
    erase(&pair.source, "1")?;
    fails_on_resume(&link)
}

#[test]
fn a_promotion_finds_a_key_that_was_erased_under_a_setting_the_link_never_saw() -> Result<()> {
    let (pair, link) = paused(LONG_MS, &[])?;
    retain_tombstones(&pair.source, SHORT_MS)?;
    erase(&pair.source, "1")?;
    retain_tombstones(&pair.source, LONG_MS)?;
    link.run(&["resume"])?;
    pair.wait_for_bounds("table")?;

    wait_for_finding(&link, "warning", "table")?;
    names(&pair.target, "link promote old --yes --max-wait 6", 1, "table")
}

#[test]
fn a_first_copy_may_take_longer_than_the_retention_of_tombstones() -> Result<()> {
    let pair = with_table("0")?;
    let writer = Writer::with(&pair.source, &[("batch.num.messages", "1")])?;
    let value = "v".repeat(10_000);
    for key in 10..70 {
        writer.send(BaseRecord::to("table").key(key.to_string().as_str()).payload(value.as_str()))?;
        writer.send(BaseRecord::to("table").key("gap").payload("0"))?;
    }
    writer.flush()?;
    erase(&pair.source, "gap")?;

    let link = pair.link(&["--throttle", "100KB"])?;
    until("the first records", || Ok(bounds(&pair.target, "table").is_ok_and(|bounds| bounds.1 > 0)))?;
    link.run(&["alter", "--throttle", "200KB"])?;
    link.promote()?;
    link.run(&["verify"])
}

#[test]
fn a_late_copy_whose_keys_are_compared_is_promoted_if_they_are_equal() -> Result<()> {
    let (pair, link) = paused(SHORT_MS, &COMPARE_KEYS)?;
    erase(&pair.source, "never-copied")?;
    link.run(&["resume"])?;
    link.promote()
}

#[test]
fn a_late_copy_whose_keys_are_compared_continues_but_is_not_promoted_with_a_deleted_key() -> Result<()> {
    let (pair, link) = paused(SHORT_MS, &COMPARE_KEYS)?;
    erase(&pair.source, "1")?;
    link.run(&["resume"])?;
    pair.wait_for_bounds("table")?;
    assert_eq!(link.status()?["topics"][0]["state"], "copying");

    names(&pair.target, "link promote old --yes --max-wait 6", 1, "table")?;
    names(&pair.target, "link verify old", 6, "table")
}

#[test]
fn an_aborted_record_does_not_hide_a_missed_tombstone() -> Result<()> {
    let (pair, link) = paused(SHORT_MS, &COMPARE_KEYS)?;
    erase(&pair.source, "1")?;
    run(&pair.source, "topic alter table -c min.compaction.lag.ms=3600000 --yes")?;
    let writer = Writer::transactional(&pair.source, "application")?;
    writer.write("table", 0, 1..2)?;
    writer.abort()?;

    link.run(&["resume"])?;
    names(&pair.target, "link promote old --yes", 1, "table-0 differs")
}

#[test]
fn a_restored_source_is_found_although_it_has_compacted_the_last_copied_offset() -> Result<()> {
    let (mut pair, link) = paused(LONG_MS, &[])?;
    let saved = Dir::temp()?;
    let data = pair.source.spec(1).data_dir();
    pair.source.stop(1)?;
    copy_dir(&data, saved.path())?;
    pair.source.start_node(1)?;

    link.run(&["resume"])?;
    Writer::with(&pair.source, &[])?.write("table", 0, 3..5)?;
    pair.wait_for_bounds("table")?;
    pair.target.stop(1)?;
    pair.source.stop(1)?;
    copy_dir(saved.path(), &data)?;
    pair.source.start_node(1)?;

    let writer = Writer::with(&pair.source, &[])?;
    for key in [10, 11, 11, 12] {
        writer.write("table", 0, key..key + 1)?;
    }
    until("the compaction", || Ok(read(&pair.source, "table", Isolation::Committed)?.len() == 6))?;
    pair.target.start_node(1)?;
    names(&pair.target, "link promote old --yes", 1, "table")
}

#[test]
fn a_promotion_finds_the_records_that_only_the_copy_has_compacted() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    pair.source.create_topic("table", 1, 1, &[("cleanup.policy", "compact")])?;
    for _ in 0..2 {
        Writer::with(&pair.source, &[])?.write("table", 0, 0..3)?;
    }
    pair.link(&["-c", "topic.config.segment.ms=1"])?;
    pair.wait_for_bounds("table")?;
    until("the compaction", || Ok(read(&pair.target, "table", Isolation::Committed)?.len() == 3))?;

    run(&pair.source, "topic alter table -c cleanup.policy=delete --yes")?;
    names(&pair.target, "link promote old --yes", 1, "table-0 differs")
}

#[test]
fn a_copy_that_is_not_compacted_may_keep_what_the_source_has_cleaned() -> Result<()> {
    ["topic.config.cleanup.policy=delete", "config.properties.exclude=cleanup.policy"]
        .into_iter()
        .try_for_each(uncompacted)
}

fn uncompacted(setting: &str) -> Result<()> {
    let (mut pair, link) = paused(SHORT_MS, &[&COMPARE_KEYS[..], &["-c", setting]].concat())?;
    erase(&pair.source, "never-copied")?;
    link.run(&["resume"])?;
    pair.wait_for_bounds("table")?;
    link.run(&["verify"])?;

    link.run(&["pause"])?;
    pair.target.restart(1)?;
    erase(&pair.source, "1")?;
    link.run(&["resume"])?;
    pair.wait_for_bounds("table")?;
    names(&pair.target, "link verify old", 6, "offset 1: the source lacks the record")
}
