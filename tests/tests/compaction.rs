//! Compacted topics through librdkafka, across `kill -9` and on a new replica.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Key and value of every committed record of a partition.
pub fn read_committed(cluster: &Cluster, topic: &str, partition: i32) -> Result<Vec<(String, Option<String>)>> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "unused").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10").create()?;
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Beginning)?;
    consumer.assign(&assignment)?;
    let (mut records, text) = (Vec::new(), |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned());
    loop {
        match consumer.poll(TIMEOUT).ok_or_else(|| anyhow::anyhow!("{topic}-{partition} did not reach its end"))? {
            Ok(record) => records.push((text(record.key().unwrap_or_default()), record.payload().map(text))),
            Err(KafkaError::PartitionEOF(_)) => return Ok(records),
            // librdkafka also reports each connection that a stopped broker refuses.
            Err(_) => {}
        }
    }
}

#[test]
fn every_replica_converges_to_the_latest_values() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).set("log.cleaner.backoff.ms", "50"))?;
    let configs = vec![
        ("cleanup.policy", "compact"),
        ("segment.ms", "100"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "500"),
        ("min.insync.replicas", "1"),
    ];
    cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment: vec![vec![1, 2]], configs })?;
    let mut expected = BTreeMap::new();
    for (round, codec) in ["none", "snappy", "lz4", "none"].into_iter().enumerate() {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("enable.idempotence", "true");
        let producer: BaseProducer = config.set("compression.type", codec).set("batch.num.messages", "70").create()?;
        for n in 0..2_000 {
            let (key, value) = (format!("key-{}", n * 7 % (300 - 50 * round)), format!("{round}-{n}"));
            let (record, value) = (BaseRecord::<_, String>::to("t").key(&key), (n % 11 > 0).then_some(value));
            producer.send(BaseRecord { payload: value.as_ref(), ..record }).map_err(|(error, _)| error)?;
            expected.insert(key, value);
        }
        producer.flush(TIMEOUT)?;
        if round % 2 == 1 {
            let leader = cluster.leader("t", 0)?;
            cluster.kill9(leader)?;
            cluster.start_node(leader)?;
            cluster.wait_in_sync("t", TIMEOUT)?;
        }
    }
    expected.retain(|_, value| value.is_some());
    // Broker 3 starts from a log that already has gaps.
    for replicas in [[1, 2], [2, 1], [3, 2]] {
        cluster.wait("the next replica to lead", TIMEOUT, |cluster| {
            let moved =
                cluster.on_any_broker(|conn| conn.reassign("t", 0, Some(&replicas)).and(conn.elect_preferred()));
            Ok((moved.is_ok() && cluster.leader("t", 0).is_ok_and(|leader| leader == replicas[0])).then_some(()))
        })?;
        cluster.wait("one record per key", TIMEOUT, |cluster| {
            let records = read_committed(cluster, "t", 0)?;
            let mut latest: BTreeMap<_, _> = records.iter().cloned().collect();
            latest.retain(|_, value| value.is_some());
            ensure!(latest == expected, "broker {} has other values", replicas[0]);
            Ok((records.len() == expected.len()).then_some(()))
        })?;
    }
    Ok(())
}

/// Starts three brokers, of which the first `replicas` have the topic.
fn start_with(replicas: usize) -> Result<Cluster> {
    let plan = Plan::split(Peer::Millrace, 3, 1).set("log.cleaner.backoff.ms", "10");
    let mut cluster = Cluster::start(&plan)?;
    let configs = vec![
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
        ("min.insync.replicas", "1"),
    ];
    let replicas = cluster.brokers()[..replicas].to_vec();
    cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment: vec![replicas], configs })?;
    Ok(cluster)
}

fn put(cluster: &Cluster, key: &str, value: Option<&str>) -> Result<()> {
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create()?;
    producer.send(BaseRecord { payload: value, ..BaseRecord::to("t").key(key) }).map_err(|(error, _)| error)?;
    Ok(producer.flush(TIMEOUT)?)
}

/// Overwrites one key until the cleaner has run several passes.
fn run_passes(cluster: &mut Cluster) -> Result<()> {
    (0..4).try_for_each(|_| {
        put(cluster, "filler", Some(""))?;
        cluster.wait("a pass of the cleaner", TIMEOUT, |cluster| {
            Ok((read_committed(cluster, "t", 0)?.iter().filter(|(key, _)| key == "filler").count() == 1).then_some(()))
        })
    })
}

#[test]
fn an_idle_topic_keeps_a_final_tombstone() -> Result<()> {
    let mut cluster = start_with(1)?;
    for (key, value) in [("a", Some("1")), ("b", Some("1")), ("c", None), ("b", None)] {
        put(&cluster, key, value)?;
    }
    cluster.wait("only the last tombstone to remain", TIMEOUT, |cluster| {
        let records = read_committed(cluster, "t", 0)?;
        ensure!(records.last() == Some(&("b".to_owned(), None)), "{records:?}");
        Ok((records.len() == 2).then_some(()))
    })
}

#[test]
fn a_stopped_replica_misses_no_tombstone() -> Result<()> {
    let mut cluster = start_with(2)?;
    let [leader, follower, _] = cluster.brokers()[..] else { unreachable!() };
    put(&cluster, "deleted", Some("old"))?;
    cluster.stop(follower)?;
    put(&cluster, "deleted", None)?;
    run_passes(&mut cluster)?;
    cluster.start_node(follower)?;
    cluster.wait_in_sync("t", TIMEOUT)?;
    cluster.stop(leader)?;
    cluster.wait("the key to be deleted", TIMEOUT, |cluster| {
        Ok(read_committed(cluster, "t", 0)?
            .iter()
            .all(|(key, value)| key != "deleted" || value.is_none())
            .then_some(()))
    })
}

#[test]
fn a_follower_rejoins_a_leader_that_copied_its_last_epoch_compacted() -> Result<()> {
    let mut cluster = start_with(3)?;
    let [first, second, third] = cluster.brokers()[..] else { unreachable!() };
    put(&cluster, "kept", Some(""))?;
    cluster.stop(second)?;
    // Each restart of a leader starts an epoch.
    cluster.restart(first)?;
    cluster.wait("the first broker to be in the ISR", TIMEOUT, |c| {
        Ok(c.leaders("t")?[0].isr.contains(&first).then_some(()))
    })?;
    put(&cluster, "filler", Some(""))?;
    cluster.stop(third)?;
    run_passes(&mut cluster)?;
    cluster.start_node(second)?;
    cluster.wait("the second broker to be in the ISR", TIMEOUT, |c| {
        Ok(c.leaders("t")?[0].isr.contains(&second).then_some(()))
    })?;
    cluster.restart(first)?;
    ensure!(cluster.leader("t", 0)? == second);
    cluster.start_node(third)?;
    cluster.wait_in_sync("t", TIMEOUT)
}
