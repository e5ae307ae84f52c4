//! Topics that appear, grow, change their settings or are recreated while the link runs.

use anyhow::{Context, Result};
use millrace_tests::harness::Dir;

use super::admin::{alter_setting, settings};
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release, copy_dir};
use crate::link_kafka::link::{command, printed};
use crate::link_kafka::reader::{Isolation, numbers, read};
use crate::link_kafka::writer::Writer;

on_releases!(topics_partitions_and_settings_follow: v4_3 = V4_3, v3_9 = V3_9, v2_8 = V2_8);
on_releases!(a_recreated_topic_fails_and_keeps_its_copy: v4_3 = V4_3, v3_9 = V3_9, v2_8 = V2_8);
on_releases!(a_restored_source_that_uses_an_epoch_again_fails_the_copy: v4_3 = V4_3);

fn wait_for_settings(clusters: &mut Clusters, topic: &str, expected: &[(&str, Option<&str>)]) -> Result<()> {
    let waited = clusters.millrace.wait("the topic's settings", TIMEOUT, |millrace| {
        let found = settings(millrace, topic)?;
        Ok(expected.iter().all(|(key, value)| found.get(*key).map(String::as_str) == *value).then_some(()))
    });
    waited.with_context(|| format!("expected {expected:?} in {:?}", settings(&clusters.millrace, topic)))
}

fn topics_partitions_and_settings_follow(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    let initial = [("retention.ms", "123456789"), ("max.message.bytes", "2000000")];
    clusters.kafka.create_topic("orders", 1, 1, &initial)?;
    clusters.kafka.create_topic("scratch", 1, 1, &[])?;
    Writer::idempotent(&clusters.kafka)?.write("orders", 0, 0..10)?;

    let check = command(&clusters.millrace.bootstrap(), &["check", "--source", &clusters.kafka.bootstrap()])?;
    assert!(check.status.success(), "{}", printed(&check));
    assert_eq!(clusters.millrace.leaders("orders")?, []);

    let link = clusters.link(&["--exclude-topics", "scratch.*"])?;
    assert_eq!(clusters.wait_for_copy("orders")?.len(), 10);
    wait_for_settings(&mut clusters, "orders", &initial.map(|(key, value)| (key, Some(value))))?;

    // Kafka stamps and recompresses the records of the new topic. The copy must keep those times.
    let stamped = [("message.timestamp.type", "LogAppendTime"), ("compression.type", "zstd")];
    clusters.kafka.create_topic("stamped", 2, 1, &stamped)?;
    clusters.kafka.grow_topic("orders", 3)?;
    let writer = Writer::idempotent(&clusters.kafka)?;
    writer.write("stamped", 1, 0..20)?;
    writer.write("orders", 2, 10..30)?;
    assert_eq!(numbers(&clusters.wait_for_copy("orders")?), Vec::from_iter(0..30));
    let copied = clusters.wait_for_copy("stamped")?;
    assert_eq!(numbers(&copied), Vec::from_iter(0..20));
    assert_eq!(copied[0].timestamp.as_ref().context("no timestamp")?.0, "logappend");

    let changes = [("retention.ms", Some("987654321")), ("max.message.bytes", None), ("segment.ms", Some("7200000"))];
    for (key, value) in changes {
        alter_setting(&clusters.kafka, "orders", key, value)?;
    }
    wait_for_settings(&mut clusters, "orders", &changes)?;

    assert_eq!(clusters.millrace.leaders("scratch")?, []);
    link.run(&["verify"])?;
    clusters.finish()
}

/// The new topic is longer than the old one, so a fetch at the copy's end would succeed.
fn a_recreated_topic_fails_and_keeps_its_copy(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    for topic in ["orders", "kept"] {
        clusters.kafka.create_topic(topic, 1, 1, &[])?;
    }
    // One record per batch, so that a batch of the new topic begins exactly at the copy's end.
    let single = [("batch.num.messages", "1")];
    Writer::with(&clusters.kafka, &single)?.write("orders", 0, 0..10)?;
    let link = clusters.link(&[])?;
    let copied = clusters.wait_for_copy("orders")?;
    link.run(&["verify"])?;

    link.run(&["pause"])?;
    assert_eq!(clusters.kafka.connect_long_timeout(1)?.delete_topic("orders")?, 0);
    clusters.kafka.wait("the new topic", TIMEOUT, |kafka| {
        Ok((kafka.connect_long_timeout(1)?.create_topic("orders", 1, &[])? == 0).then_some(()))
    })?;
    Writer::with(&clusters.kafka, &single)?.write("orders", 0, 100..130)?;
    link.run(&["resume"])?;

    let failed = link.wait_for_topic("orders", "failed")?;
    assert_eq!(failed["error"], "the source's topic was deleted and created again");
    assert_eq!(read(&clusters.millrace, "orders", Isolation::Uncommitted)?, copied);

    let verified = link.output(&["verify"])?;
    assert!(!verified.status.success() && printed(&verified).contains("orders"), "{}", printed(&verified));

    Writer::idempotent(&clusters.kafka)?.write("kept", 0, 0..5)?;
    assert_eq!(numbers(&clusters.wait_for_copy("kept")?), [0, 1, 2, 3, 4]);
    Ok(())
}

fn a_restored_source_that_uses_an_epoch_again_fails_the_copy(release: Release) -> Result<()> {
    let single = [("batch.num.messages", "1")];
    let mut clusters = Clusters::start(release, 1)?;
    clusters.kafka.create_topic("orders", 1, 1, &[])?;
    Writer::with(&clusters.kafka, &single)?.write("orders", 0, 0..3)?;

    let saved = Dir::temp()?;
    let data = clusters.kafka.spec(1).data_dir();
    clusters.kafka.stop(1)?;
    copy_dir(&data, saved.path())?;
    clusters.kafka.start_node(1)?;
    Writer::with(&clusters.kafka, &single)?.write("orders", 0, 3..6)?;
    let link = clusters.link(&[])?;
    clusters.wait_for_copy("orders")?;

    clusters.millrace.pause(1)?;
    clusters.kafka.stop(1)?;
    copy_dir(saved.path(), &data)?;
    clusters.kafka.start_node(1)?;
    Writer::with(&clusters.kafka, &single)?.write("orders", 0, 100..105)?;
    clusters.millrace.resume(1)?;

    let failed = link.wait_for_topic("orders", "failed")?;
    assert!(failed["error"].to_string().contains("the source was truncated"), "{failed}");
    Ok(())
}
