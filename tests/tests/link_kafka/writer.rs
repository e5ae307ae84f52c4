//! A librdkafka producer that reports records which were not acknowledged.

use std::ops::Range;
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::Cluster;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use super::TIMEOUT;

pub fn now_ms() -> Result<i64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?)
}

#[derive(Default)]
struct Failures(Mutex<Vec<String>>);

impl ClientContext for Failures {}

impl ProducerContext for Failures {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            self.0.lock().unwrap().push(error.to_string());
        }
    }
}

pub struct Writer(ThreadedProducer<Failures>);

impl Writer {
    pub fn idempotent(cluster: &Cluster) -> Result<Writer> {
        Writer::with(cluster, &[("enable.idempotence", "true")])
    }

    /// Returns a producer whose first transaction has begun.
    pub fn transactional(cluster: &Cluster, id: &str) -> Result<Writer> {
        let writer = Writer::with(cluster, &[("transactional.id", id), ("transaction.timeout.ms", "600000")])?;
        writer.0.init_transactions(TIMEOUT)?;
        writer.0.begin_transaction()?;
        Ok(writer)
    }

    pub fn with(cluster: &Cluster, settings: &[(&str, &str)]) -> Result<Writer> {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("reconnect.backoff.max.ms", "100");
        for (key, value) in settings {
            config.set(*key, *value);
        }
        Ok(Writer(config.create_with_context(Failures::default())?))
    }

    pub fn send(&self, record: BaseRecord<'_, str, str>) -> Result<()> {
        Ok(self.0.send(record).map_err(|(error, _)| error)?)
    }

    pub fn flush(&self) -> Result<()> {
        self.0.flush(TIMEOUT)?;

        let failures = self.0.context().0.lock().unwrap();
        ensure!(failures.is_empty(), "{} records failed: {:?}", failures.len(), failures.first());
        Ok(())
    }

    /// Writes each number as a key and value, and waits for the acknowledgements.
    pub fn write(&self, topic: &str, partition: i32, numbers: Range<i64>) -> Result<()> {
        for number in numbers {
            let text = number.to_string();
            self.send(BaseRecord::to(topic).partition(partition).key(text.as_str()).payload(text.as_str()))?;
        }
        self.flush()
    }

    /// Adds a group's offset of partition 0 to the transaction.
    pub fn add_offset(&self, cluster: &Cluster, group: &str, topic: &str, offset: i64) -> Result<()> {
        let consumer: BaseConsumer =
            ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("group.id", group).create()?;
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset(topic, 0, Offset::Offset(offset))?;

        Ok(self.0.send_offsets_to_transaction(&offsets, &consumer.group_metadata().context("no group")?, TIMEOUT)?)
    }

    /// Commits the transaction, and begins the next.
    pub fn commit(&self) -> Result<()> {
        self.0.commit_transaction(TIMEOUT)?;
        Ok(self.0.begin_transaction()?)
    }

    /// Aborts the transaction, and begins the next.
    pub fn abort(&self) -> Result<()> {
        self.0.abort_transaction(TIMEOUT)?;
        Ok(self.0.begin_transaction()?)
    }
}
