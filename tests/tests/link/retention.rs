//! A promoted topic keeps its copied records as long as Kafka, which deletes whole segments, may have kept them.

use rdkafka::producer::BaseRecord;

use super::fixture::{append, has_setting, holds};
use super::*;
use crate::link_kafka::writer::{Writer, now_ms};
use crate::tiering::fixture as tiering;

const HOUR_MS: i64 = 3_600_000;
const BY_SIZE: [(&str, &str); 2] = [("retention.bytes", "300000"), ("segment.bytes", "1048576")];
const BY_TIME: [(&str, &str); 2] = [("retention.ms", "3600000"), ("segment.ms", "86400000")];

/// A source that keeps records beyond their retention, as Kafka does in an active segment.
fn lenient() -> Plan {
    nodes(1).set("log.initial.task.delay.ms", "3600000").set("log.retention.check.interval.ms", "3600000")
}

/// Waits for two retention checks, so that one has visited every topic.
fn wait_for_retention(cluster: &mut Cluster, witness: &str) -> Result<()> {
    cluster.create_topic(witness, 1, 1, &[("retention.ms", "1")])?;
    for end in [100, 200] {
        append(cluster, witness)?;
        until("a retention check", || Ok(bounds(cluster, witness)? == (end, end)))?;
    }
    Ok(())
}

fn write_aged(cluster: &Cluster, topic: &str, ages_in_hours: &[i64]) -> Result<()> {
    let writer = Writer::with(cluster, &[("batch.num.messages", "1")])?;
    for hours in ages_in_hours {
        writer.send(BaseRecord::to(topic).payload("0").timestamp(now_ms()? - hours * HOUR_MS))?;
    }
    writer.flush()
}

#[test]
fn records_beyond_the_size_limit_outlast_the_link_until_a_segment_follows_them() -> Result<()> {
    let mut pair = Pair::start(&lenient(), &nodes(1))?;
    pair.source.create_topic("orders", 1, 1, &BY_SIZE)?;
    tiering::write(&pair.source, "orders", 0..900)?;
    let link = pair.link(&[])?;
    link.promote()?;
    assert_eq!(bounds(&pair.source, "orders")?, (0, 900));

    wait_for_retention(&mut pair.target, "promoted")?;
    assert_eq!(bounds(&pair.target, "orders")?, (0, 900));

    link.run(&["delete", "--yes"])?;
    pair.target.restart(1)?;
    wait_for_retention(&mut pair.target, "restarted")?;
    assert_eq!(bounds(&pair.target, "orders")?, (0, 900));

    // Records that were written here get no such allowance.
    tiering::write(&pair.target, "orders", 900..3000)?;
    until("the deletion", || Ok(bounds(&pair.target, "orders")?.0 > 2500))
}

#[test]
fn expired_records_stay_for_the_time_of_a_segment_unless_all_have_expired() -> Result<()> {
    let mut pair = Pair::start(&lenient(), &nodes(1))?;
    for (topic, ages) in [("mixed", [200, 30, 2, 0]), ("expired", [5, 4, 3, 2])] {
        pair.source.create_topic(topic, 1, 1, &BY_TIME)?;
        write_aged(&pair.source, topic, &ages)?;
    }
    pair.link(&[])?.promote()?;
    assert_eq!(bounds(&pair.source, "mixed")?, (0, 4));

    wait_for_retention(&mut pair.target, "promoted")?;
    assert_eq!(bounds(&pair.target, "expired")?, (4, 4));
    assert_eq!(bounds(&pair.target, "mixed")?, (1, 4));
    Ok(())
}

#[test]
fn a_tiered_copy_keeps_records_beyond_its_limits_in_the_bucket() -> Result<()> {
    let (_bucket, target) = tiering::start(tiering::single_node())?;
    let mut pair = Pair { source: Cluster::start(&lenient())?, target };
    pair.source.create_topic("sized", 1, 1, &BY_SIZE)?;
    pair.source.create_topic("timed", 1, 1, &BY_TIME)?;
    let link =
        pair.link(&["-c", "topic.config.remote.storage.enable=true", "-c", "topic.config.local.retention.ms=1"])?;

    for (numbers, age) in [(0..450, 2), (450..900, 0)] {
        tiering::write(&pair.source, "sized", numbers)?;
        write_aged(&pair.source, "timed", &[age])?;
        for topic in ["sized", "timed"] {
            pair.wait_for_bounds(topic)?;
            pair.target.wait_evicted(topic, 0, TIMEOUT)?;
        }
    }

    let is_complete = || Ok(bounds(&pair.target, "sized")? == (0, 900) && bounds(&pair.target, "timed")? == (0, 2));
    assert!(is_complete()?);
    link.promote()?;
    holds("both topics have all records", is_complete)?;

    tiering::write(&pair.target, "sized", 900..3000)?;
    until("the deletion", || Ok(bounds(&pair.target, "sized")?.0 >= 900))
}

#[test]
fn a_segment_from_before_a_lower_setting_stays() -> Result<()> {
    let mut pair = Pair::start(&lenient(), &nodes(1))?;
    pair.source.create_topic("orders", 1, 1, &BY_SIZE)?;
    tiering::write(&pair.source, "orders", 0..3000)?;
    pair.link(&[])?.promote()?;

    wait_for_retention(&mut pair.target, "promoted")?;
    assert_eq!(bounds(&pair.target, "orders")?, (0, 3000));
    Ok(())
}

#[test]
fn a_tiered_copy_follows_a_retention_below_its_local_one() -> Result<()> {
    let (_bucket, target) = tiering::start(tiering::single_node())?;
    let mut pair = Pair { source: Cluster::start(&nodes(1))?, target };
    pair.source.create_topic("orders", 1, 1, &[("retention.ms", "600000")])?;
    pair.link(&["-c", "topic.config.remote.storage.enable=true", "-c", "topic.config.local.retention.ms=3600000"])?;
    pair.wait_for_bounds("orders")?;

    run(&pair.source, "topic alter orders -c retention.ms=300000 --yes")?;
    until("the retention", || has_setting(&pair.target, "topic orders", "retention.ms", "300000"))
}

#[test]
fn a_later_retention_of_a_paused_link_keeps_the_records_of_an_existing_copy() -> Result<()> {
    let mut pair = Pair::start(&lenient(), &nodes(1))?;
    pair.source.create_topic("orders", 1, 1, &BY_TIME)?;
    write_aged(&pair.source, "orders", &[5, 4])?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;

    link.run(&["pause"])?;
    link.run(&["alter", "-c", "topic.config.retention.ms=-1"])?;
    link.run(&["promote", "--force", "--yes"])?;

    wait_for_retention(&mut pair.target, "promoted")?;
    assert_eq!(bounds(&pair.target, "orders")?, (0, 2));
    Ok(())
}

#[test]
fn a_change_of_the_link_that_deletes_records_says_so() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    let settings = [
        "topic.config.retention.ms=-1",
        "topic.config.cleanup.policy=delete",
        "sync.topic.configs.enabled=false",
        "config.properties.exclude=retention.bytes",
    ];
    let link = pair.link(&settings.map(|setting| ["-c", setting]).concat())?;
    pair.wait_for_bounds("orders")?;

    for (change, warning) in [
        (["-c", "topic.config.retention.ms=60000"], Some("In orders and possibly other copies: retention.ms becomes")),
        (["-c", "topic.config.retention.bytes=1000"], Some("retention.bytes becomes 1000")),
        (["--unset", "topic.config.retention.ms"], Some("follow the source's retention.ms again")),
        (["--unset", "topic.config.cleanup.policy"], Some("follow the source's cleanup.policy again")),
        (["--unset", "sync.topic.configs.enabled"], Some("follow the source's settings again")),
        (["--unset", "config.properties.exclude"], Some("formerly excluded settings")),
        (["-c", "delete.missing.topics.after.seconds=60"], Some("topics that the source no longer has")),
        (["-c", "topic.config.retention.ms=-1"], None),
        (["--throttle", "10"], None),
    ] {
        let output = link.output(&[&["alter", "--dry-run"], &change[..]].concat())?;
        let text = printed(&output);
        assert!(output.status.success(), "{change:?}: {text}");
        assert!(warning.map_or(!text.contains("warning"), |warning| text.contains(warning)), "{change:?}: {text}");
    }

    // Scripts of 0.3.0 pass no --yes.
    link.run(&["alter", "-c", "topic.config.retention.ms=60000"])
}

#[test]
fn a_later_local_retention_of_the_link_is_at_most_the_retention_of_a_copy() -> Result<()> {
    let (_bucket, target) = tiering::start(tiering::single_node())?;
    let mut pair = Pair { source: Cluster::start(&nodes(1))?, target };
    pair.source.create_topic("orders", 1, 1, &[("retention.ms", "600000")])?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;

    link.run(&[
        "alter",
        "-c",
        "topic.config.remote.storage.enable=true",
        "-c",
        "topic.config.local.retention.ms=3600000",
    ])?;
    until("the local retention", || has_setting(&pair.target, "topic orders", "local.retention.ms", "600000"))
}
