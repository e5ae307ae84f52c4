//! Transactions that run until the brokers are killed, and what a restored cluster must show of them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::wait::poll_producer;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::{Bucket, EVICTED, TIERED, TIMEOUT, destroy};
use crate::compaction::read_committed;
use crate::transactions::producer;

pub const TOPICS: [&str; 2] = ["events", "table"];
pub const PARTITIONS: i32 = 2;
const WRITERS: [&str; 2] = ["w0", "w1"];
/// How long a call waits before its writer checks whether the brokers were killed.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(1);
/// Each transaction overwrites this key with its own key.
const LATEST_SUFFIX: &str = "-latest";

/// The number of transactions of each writer.
pub type Counts = [i64; WRITERS.len()];

pub fn create_topics(cluster: &mut Cluster) -> Result<()> {
    let replicas = cluster.brokers().len() as i16;
    let compacted = [TIERED, ("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    cluster.create_topic(TOPICS[0], PARTITIONS, replicas, &[TIERED, EVICTED])?;
    cluster.create_topic(TOPICS[1], PARTITIONS, replicas, &compacted)
}

/// Continues each writer after `counts`, and destroys the cluster under that load. Returns what the bucket must have.
pub fn destroy_under_load(bucket: &Bucket, cluster: &mut Cluster, counts: Counts) -> Result<Counts> {
    let committed = counts.map(|count| Arc::new(AtomicI64::new(count)));
    let is_stopped = Arc::new(AtomicBool::new(false));
    let current = || committed.each_ref().map(|count| count.load(Ordering::SeqCst));

    for (name, count) in WRITERS.into_iter().zip(committed.clone()) {
        let producer = producer(cluster, name, "60000")?;
        let is_stopped = is_stopped.clone();
        // Not joined: without brokers, librdkafka can stay in `send_offsets_to_transaction` beyond its timeout.
        std::thread::spawn(move || {
            if let Err(error) = write(&producer, name, &count, &is_stopped) {
                eprintln!("{name} has stopped: {error}");
            }
        });
    }

    let has_progress = || current().iter().zip(counts).all(|(now, before)| *now >= before + 3);
    cluster.wait("transactions of each writer", TIMEOUT, |_| Ok(has_progress().then_some(())))?;
    let acknowledged = current();
    bucket.wait_for_whole_snapshot(cluster)?;
    destroy(cluster)?;
    is_stopped.store(true, Ordering::SeqCst);
    Ok(acknowledged)
}

/// Each transaction also commits its number as the offset of the writer's group.
fn write(producer: &BaseProducer, name: &str, count: &AtomicI64, is_stopped: &AtomicBool) -> Result<()> {
    let consumer: BaseConsumer = ClientConfig::new().set("group.id", name).create()?;
    let group = consumer.group_metadata().context("no group")?;
    let runs = || !is_stopped.load(Ordering::SeqCst);
    let resume = |call: &dyn Fn() -> KafkaResult<()>| loop {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() && runs() => {}
            result => return result,
        }
    };

    for number in (count.load(Ordering::SeqCst) + 1..).take_while(|_| runs()) {
        begin(producer, name, &format!("{name}-{number}"))?;
        while producer.in_flight_count() > 0 {
            ensure!(runs(), "the brokers were killed");
            poll_producer(producer, POLL);
        }

        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(TOPICS[0], 0, Offset::Offset(number))?;
        resume(&|| producer.send_offsets_to_transaction(&offsets, &group, CALL_TIMEOUT))?;
        resume(&|| producer.commit_transaction(CALL_TIMEOUT))?;
        count.store(number, Ordering::SeqCst);
    }
    Ok(())
}

/// Begins a transaction, and writes `key` to every partition.
pub fn begin(producer: &BaseProducer, name: &str, key: &str) -> Result<()> {
    producer.begin_transaction()?;
    for (topic, partition) in partitions() {
        for record_key in [key, &format!("{name}{LATEST_SUFFIX}")] {
            let record = BaseRecord::to(topic).partition(partition).key(record_key).payload(key);
            producer.send(record).map_err(|(error, _)| error)?;
        }
    }
    Ok(())
}

fn partitions() -> impl Iterator<Item = (&'static str, i32)> {
    TOPICS.into_iter().flat_map(|topic| (0..PARTITIONS).map(move |partition| (topic, partition)))
}

/// Commits a transaction and waits for its markers. A hanging transaction would hide it.
pub fn commit_last(cluster: &Cluster) -> Result<()> {
    let last = producer(cluster, "last", "60000")?;
    begin(&last, "last", "last")?;
    last.commit_transaction(TIMEOUT)?;
    producer(cluster, "last", "60000").map(drop)
}

pub fn wait_in_sync(cluster: &mut Cluster) -> Result<()> {
    let mut topics = TOPICS.into_iter().chain(["__consumer_offsets", "__transaction_state"]);
    topics.try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))
}

/// Checks that all partitions and the committed offsets have the same transactions, and returns their number.
pub fn check(cluster: &mut Cluster, acknowledged: Counts) -> Result<Counts> {
    wait_in_sync(cluster)?;
    let mut expected = BTreeSet::from(["last".to_owned()]);
    let mut counts = Counts::default();

    for (writer, name) in WRITERS.into_iter().enumerate() {
        // Ends the transaction that the coordinator knows to be open.
        producer(cluster, name, "60000")?;
        counts[writer] = committed_offset(cluster, name, TOPICS[0])?;
        ensure!(counts[writer] >= acknowledged[writer], "{counts:?} of {acknowledged:?} transactions are restored");
        expected.extend((1..=counts[writer]).map(|number| format!("{name}-{number}")));
    }
    commit_last(cluster)?;

    for (topic, partition) in partitions() {
        let records = read_committed(cluster, topic, partition)?;
        let keys = records.iter().map(|(key, _)| key.clone()).filter(|key| !key.ends_with(LATEST_SUFFIX));
        let found: BTreeSet<_> = keys.collect();
        let torn: Vec<_> = found.symmetric_difference(&expected).collect();
        ensure!(torn.is_empty(), "{topic}-{partition} and the committed offsets disagree about {torn:?}");

        for (name, count) in WRITERS.into_iter().zip(counts) {
            let latest = records.iter().rfind(|(key, _)| key.strip_suffix(LATEST_SUFFIX) == Some(name));
            let value = latest.and_then(|(_, value)| value.clone());
            ensure!(value == Some(format!("{name}-{count}")), "{topic}-{partition} has {value:?} after {count}");
        }
    }
    Ok(counts)
}

/// The group's offset of partition 0, once its coordinator has loaded it.
pub fn committed_offset(cluster: &mut Cluster, group: &str, topic: &str) -> Result<i64> {
    cluster.wait("the group coordinator", TIMEOUT, |cluster| {
        let coordinator = cluster.on_any_broker(|conn| conn.coordinator(group))?;
        let (error, offset) = cluster.connect_long_timeout(coordinator)?.committed(group, topic, 0)?;
        Ok((error == 0).then_some(offset))
    })
}
