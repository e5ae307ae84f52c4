//! A compacted topic under transactions, whose tombstones and markers expire during the run.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{Message, Offset, TopicPartitionList};

use super::Cx;
use super::final_read::rotate;
use super::table_writers::{self, TABLE, TABLE_PARTITIONS, Written};
use crate::checker::{Nanos, Table, TableTxn, TxnOutcome, check_tables};
use crate::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(120);
const REPLICAS: i16 = 3;
const CONFIGS: [(&str, &str); 5] = [
    ("min.insync.replicas", "2"),
    ("cleanup.policy", "compact"),
    ("segment.ms", "100"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "500"),
];

pub struct TableLoad(Vec<JoinHandle<Result<Written>>>);

impl TableLoad {
    /// Returns once each producer has committed.
    pub fn start(cluster: &mut Cluster, cx: &Arc<Cx>) -> Result<TableLoad> {
        cluster.create_topic(TABLE, TABLE_PARTITIONS, REPLICAS, &CONFIGS)?;
        let mut threads = Vec::new();
        for writer in [table_writers::librdkafka, table_writers::java, table_writers::older_java] {
            let cx = cx.clone();
            threads.push(std::thread::spawn(move || writer(&cx)));
        }

        // `finish` reports a producer that has failed.
        cluster.wait("a commit of each producer", TIMEOUT, |_| {
            let have_committed = cx.table_writers.load(Ordering::Relaxed) as usize == threads.len();
            Ok((have_committed || threads.iter().any(JoinHandle::is_finished)).then_some(()))
        })?;
        Ok(TableLoad(threads))
    }

    /// Call it after `stop_producing` is set.
    pub fn finish(self) -> Result<Written> {
        let mut written = Written::new();
        for thread in self.0 {
            written.extend(thread.join().map_err(|_| anyhow!("a producer panicked"))??);
        }
        Ok(written)
    }
}

/// Makes each replica the leader in turn, and checks its table. Commits after `until` may be missing as a whole.
pub fn check_replicas(cluster: &mut Cluster, cx: &Cx, written: &Written, until: Nanos) -> Result<()> {
    let mut tables = Vec::new();
    for _ in 0..REPLICAS {
        cluster.wait_in_sync(TABLE, TIMEOUT)?;
        rotate(cluster, TABLE)?;
        for view in cluster.leaders(TABLE)? {
            let replica = format!("{TABLE}-{} on broker {}", view.index, view.leader);
            tables.push((replica.clone(), read(cluster, cx, view.index).context(replica)?));
        }
    }

    let known = |(txn, ended): &(TableTxn, Nanos)| match txn.outcome {
        TxnOutcome::Committed if *ended > until => TableTxn { outcome: TxnOutcome::Unknown, ..*txn },
        _ => *txn,
    };
    check_tables(&Vec::from_iter(written.iter().map(known)), &tables)
}

fn read(cluster: &mut Cluster, cx: &Cx, partition: i32) -> Result<Table> {
    let mut config = cx.client();
    config.set("group.id", "unused").set("enable.auto.commit", "false").set("enable.partition.eof", "true");
    // One fetch, because a slower reader may miss a tombstone.
    config.set("fetch.wait.max.ms", "10").set("max.partition.fetch.bytes", "50000000");
    let consumer: BaseConsumer = config.create()?;
    cluster.wait("the end of all transactions", TIMEOUT, |cluster| {
        let end = cluster.connect(cluster.leader(TABLE, partition)?)?.list_offset(TABLE, partition, -1)?;
        let stable = consumer.fetch_watermarks(TABLE, partition, TIMEOUT);
        Ok(stable.is_ok_and(|(_, stable)| end == (0, stable)).then_some(()))
    })?;

    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(TABLE, partition, Offset::Beginning)?;
    consumer.assign(&assignment)?;

    let mut table = Table::new();
    loop {
        match consumer.poll(TIMEOUT).context("the read did not reach the end")? {
            Ok(record) => {
                let key = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
                if record.payload().is_some() {
                    table.insert(key);
                } else {
                    table.remove(&key);
                }
            }
            Err(KafkaError::PartitionEOF(_)) => return Ok(table),
            Err(error) => cx.log(format!("the final read of {TABLE}-{partition}: {error}")),
        }
    }
}
