//! Clients that run during a backup, and what a restored cluster must show of their work.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, TopicName};
use millrace_tests::cluster::Cluster;
use millrace_tests::raw::{Conn, ProducePart, sample_batch};
use millrace_tests::wait::poll_producer;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::TIMEOUT;
use crate::compaction::read_committed;
use crate::transactions::producer;

const PARTITIONS: i32 = 6;
const WRITERS: usize = 4;
const POLL: Duration = Duration::from_millis(1);

/// The committed transactions of each writer.
pub type Counts = [i64; WRITERS];

#[derive(Default)]
pub struct Load {
    committed: [AtomicI64; WRITERS],
    offset_commits: AtomicI64,
    is_done: AtomicBool,
}

pub fn create_topics(cluster: &mut Cluster) -> Result<()> {
    let replicas = cluster.brokers().len() as i16;
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    cluster.create_topic("t", PARTITIONS, replicas, &compacted)?;
    cluster.create_topic("plain", PARTITIONS, replicas, &[("retention.bytes", "1000")])?;

    // Creates the internal topics while all brokers run.
    cluster.wait("the group coordinator", TIMEOUT, |cluster| Ok(coordinator(cluster, "plain").ok()))?;
    producer(cluster, "first", "60000").map(drop)
}

impl Load {
    /// Runs `work` while the clients write. None of them may see an error.
    pub fn during<T>(cluster: &Cluster, moves_replicas: bool, work: impl FnOnce(&Load) -> Result<T>) -> Result<T> {
        let load = &Load::default();
        std::thread::scope(|scope| {
            let mut threads = vec![scope.spawn(|| load.commit_offsets(cluster))];
            threads.extend((0..WRITERS).map(|writer| scope.spawn(move || load.commit_transactions(cluster, writer))));
            if moves_replicas {
                threads.push(scope.spawn(|| load.move_replicas(cluster)));
            }

            let result = work(load);
            load.is_done.store(true, Ordering::SeqCst);
            threads.into_iter().try_for_each(|thread| thread.join().unwrap())?;
            result
        })
    }

    /// Waits until every client has made progress.
    pub fn acknowledged(&self) -> Result<Counts> {
        let deadline = Instant::now() + TIMEOUT;
        for counter in self.committed.iter().chain([&self.offset_commits]) {
            let before = counter.load(Ordering::SeqCst);
            while counter.load(Ordering::SeqCst) == before {
                ensure!(Instant::now() < deadline, "a client makes no progress");
                std::thread::sleep(POLL);
            }
        }
        Ok(self.committed.each_ref().map(|count| count.load(Ordering::SeqCst)))
    }

    fn rounds(&self) -> impl Iterator<Item = i64> {
        (1..).take_while(|_| !self.is_done.load(Ordering::SeqCst))
    }

    /// Each transaction also commits its number as the offset of the writer's group.
    fn commit_transactions(&self, cluster: &Cluster, writer: usize) -> Result<()> {
        let name = format!("w{writer}");
        let producer = producer(cluster, &name, "60000")?;
        let consumer: BaseConsumer = ClientConfig::new().set("group.id", &name).create()?;
        let group = consumer.group_metadata().context("no group")?;

        for number in self.rounds() {
            write(&producer, &format!("{name}-{number}"))?;
            let mut offsets = TopicPartitionList::new();
            offsets.add_partition_offset("t", 0, Offset::Offset(number))?;
            producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT)?;
            producer.commit_transaction(TIMEOUT)?;
            self.committed[writer].store(number, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Writes one record to each partition in turn, and commits the offset after it.
    fn commit_offsets(&self, cluster: &Cluster) -> Result<()> {
        let batch = sample_batch(100, 100);
        let mut group = coordinator(cluster, "plain")?;
        let leaders = (0..PARTITIONS).map(|index| cluster.connect_long_timeout(cluster.leader("plain", index)?));
        let mut leaders: Vec<Conn> = leaders.collect::<Result<_>>()?;

        for round in self.rounds() {
            for (partition, leader) in (0..).zip(&mut leaders) {
                let written = leader.produce(&ProducePart { topic: "plain", partition, batch: &batch }, -1)?;
                ensure!(written.error == 0, "produce: error {}", written.error);
                let error = group.commit_at("plain", "plain", partition, written.base_offset + 1)?;
                ensure!(error == 0, "commit: error {error}");
            }
            self.offset_commits.store(round, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Moves replicas between directories and brokers, which changes leaders, and recreates a topic. A request may be
    /// refused because of the one before it.
    fn move_replicas(&self, cluster: &Cluster) -> Result<()> {
        for round in self.rounds() {
            let node = (round % 3) as i32 + 1;
            let mut conn = cluster.connect_long_timeout(node)?;
            conn.reassign("t", (round % 4) as i32, Some(&[node, node % 3 + 1]))?;

            let path = log_dirs(cluster, node).swap_remove((round % 2) as usize);
            let topic = AlterReplicaLogDirTopic::default().with_name(TopicName("t".into()));
            let topics = vec![topic.with_partitions((0..PARTITIONS).collect())];
            let dir = AlterReplicaLogDir::default().with_path(path.into()).with_topics(topics);
            conn.request(2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]))?;

            conn.delete_topic("brief")?;
            conn.create_topic("brief", 2, &[])?;
            // Sets the rate of changes.
            std::thread::sleep(Duration::from_millis(150));
        }
        Ok(())
    }
}

pub fn log_dirs(cluster: &Cluster, id: i32) -> Vec<String> {
    let dirs = cluster.spec(id).setting("log.dirs").expect("the plan sets log.dirs");
    dirs.split(',').map(str::to_owned).collect()
}

/// A connection to the group's coordinator, which has loaded the group.
pub fn coordinator(cluster: &Cluster, group: &str) -> Result<Conn> {
    let mut conn = cluster.connect_long_timeout(cluster.on_any_broker(|conn| conn.coordinator(group))?)?;
    let (error, _) = conn.committed(group, "t", 0)?;
    ensure!(error == 0, "group {group}: error {error}");
    Ok(conn)
}

/// Begins a transaction, and writes `key` to every partition.
fn write(producer: &BaseProducer, key: &str) -> Result<()> {
    producer.begin_transaction()?;
    for partition in 0..PARTITIONS {
        producer.send(BaseRecord::to("t").partition(partition).key(key).payload("x")).map_err(|(error, _)| error)?;
    }
    // `flush` polls in steps of 100 ms.
    while producer.in_flight_count() > 0 {
        poll_producer(producer, POLL);
    }
    Ok(())
}

fn committed(cluster: &mut Cluster, group: &str, topic: &str, partition: i32) -> Result<i64> {
    let mut conn = cluster.wait("the group coordinator", TIMEOUT, |cluster| Ok(coordinator(cluster, group).ok()))?;
    Ok(conn.committed(group, topic, partition)?.1)
}

pub fn check_offsets(cluster: &mut Cluster) -> Result<()> {
    let mut ends = Vec::new();
    for partition in 0..PARTITIONS {
        let end = cluster.wait("the end offset", TIMEOUT, |cluster| {
            let mut leader = cluster.connect_long_timeout(cluster.leader("plain", partition)?)?;
            let (error, end) = leader.list_offset("plain", partition, -1)?;
            Ok((error == 0).then_some(end))
        })?;
        let offset = committed(cluster, "plain", "plain", partition)?;
        ensure!((end - 1..=end).contains(&offset), "plain-{partition} ends at {end}, and {offset} is committed");
        ends.push(end);
    }

    let is_prefix = ends.iter().rev().is_sorted() && ends.iter().all(|end| ends[0] - end <= 1);
    ensure!(is_prefix, "records were written in turn, but the partitions end at {ends:?}");
    Ok(())
}

pub fn check_transactions(cluster: &mut Cluster, acknowledged: Counts) -> Result<()> {
    let mut expected = BTreeSet::from(["last".to_owned()]);
    for (writer, acknowledged) in acknowledged.into_iter().enumerate() {
        let name = format!("w{writer}");
        // Ends the transaction that the coordinator knows to be open.
        producer(cluster, &name, "60000")?;
        let count = committed(cluster, &name, "t", 0)?;
        ensure!(count >= acknowledged, "{name} has {count} of {acknowledged} acknowledged transactions");
        expected.extend((1..=count).map(|number| format!("{name}-{number}")));
    }

    // A hanging transaction would hide this one. The second producer waits for its markers.
    let last = producer(cluster, "last", "60000")?;
    write(&last, "last")?;
    last.commit_transaction(TIMEOUT)?;
    producer(cluster, "last", "60000")?;

    for partition in 0..PARTITIONS {
        let found: BTreeSet<_> = read_committed(cluster, "t", partition)?.into_iter().map(|(key, _)| key).collect();
        let torn: Vec<_> = found.symmetric_difference(&expected).collect();
        ensure!(torn.is_empty(), "t-{partition} and the committed offsets disagree about {torn:?}");
    }
    Ok(())
}
