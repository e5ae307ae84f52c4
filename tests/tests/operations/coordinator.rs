//! A group's coordinator moves while clients still have the old one cached.

use std::time::Instant;

use millrace_tests::cluster::failover::lead;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Batch, ProducePart};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use super::background_producer::{client, next};
use super::{TIMEOUT, TOPIC};

const OFFSETS: &str = "__consumer_offsets";

fn list(partitions: &[i32], offset: Offset) -> anyhow::Result<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    partitions.iter().try_for_each(|partition| list.add_partition_offset(TOPIC, *partition, offset))?;
    Ok(list)
}

/// Partition and offset of the next record.
fn read(consumer: &BaseConsumer) -> anyhow::Result<(i32, i64)> {
    let begin = Instant::now();
    while begin.elapsed() < TIMEOUT / 3 {
        if let Some(message) = next(consumer, TIMEOUT / 100)? {
            return Ok((message.partition(), message.offset()));
        }
    }
    anyhow::bail!("no record for {:?}", begin.elapsed())
}

/// With Apache Kafka 4.3.1 partition 1 may never be read (confluentinc/librdkafka#5586).
#[test]
fn librdkafka_fetches_committed_offsets_after_the_coordinator_moves() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::from_env(), 3).set("offsets.topic.num.partitions", "1");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 2, 3, &[])?;
    let batch = Batch::of_values([&b"first"[..], &b"second"[..]], 0).encode();
    for partition in 0..2 {
        let leader = cluster.leader(TOPIC, partition)?;
        let response = cluster.connect(leader)?.produce(&ProducePart { topic: TOPIC, partition, batch: &batch }, -1)?;
        assert_eq!(response.error, 0);
    }
    let consumer: BaseConsumer = client(&cluster).set("group.id", "readers").create()?;
    consumer.commit(&list(&[0, 1], Offset::Offset(1))?, CommitMode::Sync)?;
    consumer.assign(&list(&[0], Offset::Stored)?)?;
    assert_eq!(read(&consumer)?, (0, 1));

    let before = cluster.leader(OFFSETS, 0)?;
    lead(&mut cluster, OFFSETS, if before == 1 { 2 } else { 1 })?;
    consumer.assign(&list(&[1], Offset::Stored)?)?;
    assert_eq!(read(&consumer)?, (1, 1));
    Ok(())
}
