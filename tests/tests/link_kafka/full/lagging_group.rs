//! A group that has read part of a topic continues on Millrace, after brokers were killed on both sides.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, anyhow};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::kafka_tool;

use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release, offsets};
use crate::link_kafka::writer::Writer;

on_releases!(a_lagging_group_continues: v4_3 = V4_3, v3_9 = V3_9);

const TOPIC: &str = "orders";
const PARTITIONS: i64 = 3;
/// Consecutive numbers that go to one partition.
const CHUNK: i64 = 10;

fn write_chunk(writer: &Writer, first: i64) -> Result<i64> {
    writer.write(TOPIC, (first / CHUNK % PARTITIONS).try_into()?, first..first + CHUNK)?;
    Ok(first + CHUNK)
}

/// Reads `count` records in the group `billing`, and commits. Java's consumer also commits leader epochs.
fn consume(cluster: &Cluster, count: i64) -> Result<Vec<i64>> {
    let line = format!(
        "--bootstrap-server {} --topic {TOPIC} --group billing --from-beginning --max-messages {count} \
         --timeout-ms 120000",
        cluster.bootstrap()
    );
    let output = kafka_tool(&[], "org.apache.kafka.tools.consumer.ConsoleConsumer", &Vec::from_iter(line.split(' ')))?;
    output.lines().map(str::parse).collect::<Result<_, _>>().context(output)
}

/// Waits until every partition of the copy has grown.
fn wait_for_progress(millrace: &mut Cluster) -> Result<()> {
    let before = millrace.wait("leaders", TIMEOUT, |millrace| Ok(offsets(millrace, TOPIC).ok()))?;
    millrace.wait("progress of the copy", TIMEOUT, |millrace| {
        let now = offsets(millrace, TOPIC);
        Ok(now.is_ok_and(|now| now.iter().zip(&before).all(|(now, before)| now.end > before.end)).then_some(()))
    })
}

/// Kills a partition's leader on both sides at once. The copy must go on without them.
fn kill_leaders(clusters: &mut Clusters, partition: i32) -> Result<()> {
    wait_for_progress(&mut clusters.millrace)?;
    let source = clusters.kafka.leader(TOPIC, partition)?;
    let target = clusters.millrace.leader(TOPIC, partition)?;
    clusters.kafka.kill9(source)?;
    clusters.millrace.kill9(target)?;
    wait_for_progress(&mut clusters.millrace)?;

    clusters.kafka.start_node(source)?;
    clusters.millrace.start_node(target)?;
    clusters.kafka.wait_in_sync(TOPIC, TIMEOUT)?;
    clusters.millrace.wait_in_sync(TOPIC, TIMEOUT)
}

fn a_lagging_group_continues(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 3)?;
    clusters.kafka.create_topic(TOPIC, PARTITIONS.try_into()?, 3, &[])?;
    let writer = Writer::idempotent(&clusters.kafka)?;
    let link = clusters.link(&[])?;

    let stop = AtomicBool::new(false);
    let mut written = std::thread::scope(|scope| {
        let writing = scope.spawn(|| -> Result<i64> {
            let mut written = 0;
            while !stop.load(Ordering::Relaxed) {
                written = write_chunk(&writer, written)?;
            }
            Ok(written)
        });
        let killed = (0..2).try_for_each(|partition| kill_leaders(&mut clusters, partition));
        stop.store(true, Ordering::Relaxed);
        killed.and(writing.join().map_err(|_| anyhow!("the writer panicked"))?)
    })?;

    // The group commits just before the promotion, which must copy its offsets once more.
    assert_eq!(i64::try_from(clusters.wait_for_copy(TOPIC)?.len())?, written);
    link.run(&["verify"])?;
    let on_kafka = written * 2 / 3 + 1;
    let mut consumed = consume(&clusters.kafka, on_kafka)?;
    link.promote()?;
    for id in clusters.kafka.ids() {
        clusters.kafka.kill9(id)?;
    }

    let writer = Writer::idempotent(&clusters.millrace)?;
    for _ in 0..PARTITIONS {
        written = write_chunk(&writer, written)?;
    }
    consumed.extend(consume(&clusters.millrace, written - on_kafka)?);

    for partition in 0..PARTITIONS {
        let in_partition = |number: &i64| number / CHUNK % PARTITIONS == partition;
        let found = Vec::from_iter(consumed.iter().copied().filter(in_partition));
        assert_eq!(found, Vec::from_iter((0..written).filter(in_partition)), "partition {partition}");
    }
    clusters.finish()
}
