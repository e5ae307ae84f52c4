//! Topics with a short retention of records or tombstones.

use anyhow::{Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::proc;
use rdkafka::producer::BaseRecord;

use super::groups::{commit, committed};
use super::{TIMEOUT, append, create_topic, link_only, wait_for_value};
use crate::link_kafka::clusters::{Clusters, offsets};
use crate::link_kafka::reader::kcat;
use crate::link_kafka::writer::{Writer, now_ms};

const RETENTION: [(&str, &str); 1] = [("retention.bytes", "300000")];

/// Waits until retention has shortened another topic twice, so that a whole check has run in between.
fn wait_for_retention_check(millrace: &Cluster) -> Result<()> {
    for _ in 0..2 {
        let end = offsets(millrace, "control")?[0].end;
        append(millrace, "control", 10, 200_000)?;
        wait_for_value("a retention check", true, || Ok(offsets(millrace, "control")?[0].start > end))?;
    }
    Ok(())
}

/// Kafka deletes whole segments, so it keeps six times `retention.bytes` here.
pub fn the_promotion_keeps_what_kafka_retains(clusters: &mut Clusters, name: &str) -> Result<()> {
    create_topic(&clusters.millrace, "control", &RETENTION)?;
    create_topic(&clusters.kafka, name, &RETENTION)?;
    append(&clusters.kafka, name, 900, 2_000)?;
    commit(&clusters.kafka, name, 40, "")?;
    let link = link_only(clusters, name)?;
    clusters.wait_for_copy(name)?;

    let check = |millrace: &Cluster, after: &str| {
        wait_for_retention_check(millrace)?;
        let kept = offsets(millrace, name)?.remove(0);
        ensure!(kept == (0..900), "after {after}, the topic has the offsets {kept:?}");
        wait_for_value("the group's offset", 40, || Ok(committed(millrace, name)?.0))
    };
    link.promote()?;
    check(&clusters.millrace, "the promotion")?;

    link.run(&["delete"])?;
    clusters.millrace.restart(1)?;
    clusters.wait_for_copy(name)?;
    clusters.millrace.wait_in_sync("control", TIMEOUT)?;
    check(&clusters.millrace, "the link's deletion and a restart")
}

/// The copy of 16 MB takes several fetches, and each has gaps.
pub fn a_first_copy_needs_no_tombstone_retention(clusters: &mut Clusters, name: &str) -> Result<()> {
    const KEYS: usize = 1_000;
    let settings = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "0"),
        ("segment.ms", "600000"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    create_topic(&clusters.kafka, name, &settings)?;
    let writer = Writer::idempotent(&clusters.kafka)?;
    let hour_ago = now_ms()? - 3_600_000;
    let large = "x".repeat(16_000);
    for key in 0..KEYS {
        let key = format!("key-{key}");
        for value in ["replaced", &large] {
            writer.send(BaseRecord::to(name).key(key.as_str()).payload(value).timestamp(hour_ago))?;
        }
    }
    writer.flush()?;

    // This record's timestamp rolls the segment.
    writer.write(name, 0, 0..1)?;
    wait_for_value("the first offset after compaction", "1".to_owned(), || {
        Ok(String::from_utf8(kcat(&clusters.kafka, name).args(["-C", "-c", "1", "-f", "%o"]).output()?.stdout)?)
    })?;

    let link = link_only(clusters, name)?;
    let source = offsets(&clusters.kafka, name)?;
    proc::wait_for("the first copy", TIMEOUT, || {
        let status = link.status()?;
        ensure!(status["topics"][0]["state"] != "failed", "the copy failed: {}", status["topics"][0]["error"]);
        Ok(offsets(&clusters.millrace, name).ok().filter(|copy| *copy == source))
    })?;
    link.promote()?;

    let copied = clusters.wait_for_copy(name)?.len();
    ensure!(copied == KEYS + 1, "the copy has {copied} records");
    Ok(())
}
