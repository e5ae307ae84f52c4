//! Logs with transactions, compaction gaps and deleted records.

use anyhow::Result;
use millrace_tests::raw::Batch;
use rdkafka::producer::BaseRecord;

use super::admin::delete_records;
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release, offsets};
use crate::link_kafka::reader::{Isolation, numbers, read};
use crate::link_kafka::writer::{Writer, now_ms};

on_releases!(transactions_keep_their_outcome: v4_3 = V4_3, v3_9 = V3_9, v2_8 = V2_8);
on_releases!(compaction_gaps_stay: v4_3 = V4_3, v3_9 = V3_9, v2_8 = V2_8);
on_releases!(start_offsets_follow: v4_3 = V4_3, v3_9 = V3_9, v2_8 = V2_8);

fn transactions_keep_their_outcome(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    clusters.kafka.create_topic("t", 1, 1, &[])?;
    let first = Writer::transactional(&clusters.kafka, "first")?;
    let second = Writer::transactional(&clusters.kafka, "second")?;

    // Interleaved transactions take the offsets 0 to 31, markers included.
    first.write("t", 0, 0..10)?;
    second.write("t", 0, 10..20)?;
    first.write("t", 0, 20..30)?;
    second.abort()?;
    first.commit()?;
    let link = clusters.link(&[])?;
    assert_eq!(numbers(&clusters.wait_for_copy("t")?), Vec::from_iter((0..10).chain(20..30)));

    // The copy stops before an open transaction. A later record in another topic shows that it had time to go on.
    first.write("t", 0, 30..40)?;
    second.write("t", 0, 40..50)?;
    second.commit()?;
    clusters.kafka.create_topic("later", 1, 1, &[])?;
    Writer::idempotent(&clusters.kafka)?.write("later", 0, 0..1)?;
    clusters.wait_for_copy("later")?;
    assert_eq!(offsets(&clusters.millrace, "t")?[0], 0..32);

    first.abort()?;
    let committed = Vec::from_iter((0..10).chain(20..30).chain(40..50));
    assert_eq!(numbers(&clusters.wait_for_copy("t")?), committed);
    assert_eq!(numbers(&read(&clusters.millrace, "t", Isolation::Uncommitted)?), Vec::from_iter(0..50));
    link.run(&["verify"])?;
    link.promote()?;

    // The same transactional id continues on Millrace.
    let moved = Writer::transactional(&clusters.millrace, "first")?;
    moved.write("t", 0, 50..60)?;
    moved.abort()?;
    moved.write("t", 0, 60..70)?;
    moved.commit()?;
    clusters
        .millrace
        .wait("the marker", TIMEOUT, |millrace| Ok((offsets(millrace, "t")?[0].end == 76).then_some(())))?;
    let expected = Vec::from_iter(committed.into_iter().chain(60..70));
    assert_eq!(numbers(&read(&clusters.millrace, "t", Isolation::Committed)?), expected);
    clusters.finish()
}

/// The cleaner leaves gaps between and inside batches, and the empty last batch of a producer.
fn compaction_gaps_stay(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "600000"), ("min.cleanable.dirty.ratio", "0")];
    clusters.kafka.create_topic("t", 1, 1, &settings)?;
    let hour_ago = now_ms()? - 3_600_000;
    let write = |writer: &Writer, keys: &[i64], value: Option<&str>| {
        for key in keys {
            let key = key.to_string();
            writer.send(BaseRecord { payload: value, ..BaseRecord::to("t").key(key.as_str()).timestamp(hour_ago) })?;
        }
        writer.flush()
    };

    let replaced = Writer::idempotent(&clusters.kafka)?;
    let writer = Writer::with(&clusters.kafka, &[("enable.idempotence", "true"), ("compression.type", "lz4")])?;
    write(&replaced, &[0, 1, 2], Some("replaced"))?;
    write(&writer, &[0, 1, 2, 3, 4, 5, 6, 7], Some("first"))?;
    write(&writer, &[0, 3, 7], Some("second"))?;
    write(&writer, &[5], None)?;

    // This record's timestamp rolls the segment.
    writer.write("t", 0, 100..101)?;
    clusters.kafka.wait("compaction", TIMEOUT, |kafka| {
        Ok((read(kafka, "t", Isolation::Uncommitted)?.len() == 9).then_some(()))
    })?;

    let link = clusters.link(&[])?;
    let copied = clusters.wait_for_copy("t")?;
    assert_eq!(Vec::from_iter(copied.iter().map(|record| record.offset)), [4, 5, 7, 9, 11, 12, 13, 14, 15]);
    link.run(&["verify"])?;

    clusters.millrace.kill9(1)?;
    clusters.millrace.start_node(1)?;
    writer.write("t", 0, 101..102)?;
    assert_eq!(clusters.wait_for_copy("t")?.len(), 10);
    link.promote()?;
    clusters.finish()
}

/// Appends one batch of 100 records.
fn append_batch(clusters: &Clusters, partition: i32) -> Result<()> {
    let values = Vec::from_iter((0..100).map(|n| n.to_string()));
    let batch = Batch::of_values(values.iter().map(String::as_bytes), now_ms()?).encode();
    let results = clusters.kafka.connect(1)?.produce_all("t", &[(partition, &batch)], -1)?;
    assert_eq!(results[0].1.error, 0);
    Ok(())
}

fn start_offsets_follow(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    clusters.kafka.create_topic("t", 4, 1, &[])?;
    for partition in [0, 0, 1, 2] {
        append_batch(&clusters, partition)?;
    }

    // Partition 0 starts inside its second batch, 1 is emptied, 2 is whole, and 3 was never written.
    delete_records(&clusters.kafka, "t", 0, 137)?;
    delete_records(&clusters.kafka, "t", 1, 100)?;
    let link = clusters.link(&[])?;
    assert_eq!(clusters.wait_for_copy("t")?.len(), 163);
    assert_eq!(offsets(&clusters.millrace, "t")?, [137..200, 100..100, 0..100, 0..0]);
    link.run(&["verify"])?;

    // Start offsets move while nothing is written.
    delete_records(&clusters.kafka, "t", 0, 150)?;
    delete_records(&clusters.kafka, "t", 2, 100)?;
    assert_eq!(clusters.wait_for_copy("t")?.len(), 50);

    // Kafka deletes records before they are copied.
    link.run(&["pause"])?;
    append_batch(&clusters, 3)?;
    append_batch(&clusters, 3)?;
    delete_records(&clusters.kafka, "t", 3, 190)?;
    clusters.millrace.kill9(1)?;
    clusters.millrace.start_node(1)?;
    link.run(&["resume"])?;
    assert_eq!(clusters.wait_for_copy("t")?.len(), 60);

    link.promote()?;
    Writer::idempotent(&clusters.millrace)?.write("t", 1, 0..1)?;
    assert_eq!(offsets(&clusters.millrace, "t")?, [150..200, 100..101, 100..100, 190..200]);
    clusters.finish()
}
