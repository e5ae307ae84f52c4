//! Batches that the broker writes to disk only once.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, metrics, proc, slow_syncs};
use millrace_tests::raw::{Conn, fill};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

const TOPIC: &str = "large";
const PARTITIONS: u64 = 3;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Most values are large; every seventh is small.
fn value(number: u64) -> Vec<u8> {
    let mut value = vec![0; if number.is_multiple_of(7) { 100 } else { 60_000 + number as usize % 999 }];
    fill(&mut value, number);
    value
}

pub fn store_format(data_dir: &Path) -> Result<String> {
    Ok(std::fs::read_to_string(data_dir.join("store/FORMAT"))?.trim().to_owned())
}

/// The number of large files in RocksDB.
fn data_files(data_dir: &Path) -> Result<usize> {
    let files = std::fs::read_dir(data_dir.join("store/db"))?.flatten();
    let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
    Ok(tables.filter(|table| table.metadata().is_ok_and(|file| file.len() > 100_000)).count())
}

#[test]
fn large_batches_survive_kills_during_ingestion() -> Result<()> {
    const KILLS: u64 = 6;
    const PER_KILL: u64 = 450;
    // Segments of 8 MiB.
    let spec = Spec::new(Peer::Millrace)?.set("memory.limit", "67108864");
    let mut broker = Broker::start(&spec)?;
    Conn::open(spec.port)?.create_and_wait(TOPIC, PARTITIONS as i32, &[])?;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.addr()).set("reconnect.backoff.max.ms", "100");
    let producer: BaseProducer =
        config.clone().set("enable.idempotence", "true").set("batch.num.messages", "1").create()?;
    for kill in 0..KILLS {
        let before = data_files(&spec.data_dir())?;
        for number in kill * PER_KILL..(kill + 1) * PER_KILL {
            let (value, partition) = (value(number), (number % PARTITIONS) as i32);
            producer.send(BaseRecord::<(), _>::to(TOPIC).payload(&value).partition(partition)).map_err(|e| e.0)?;
        }
        // The first new file may come from the replayed journal.
        proc::wait_for("two more data files", TIMEOUT, || {
            Ok((data_files(&spec.data_dir())? >= before + 2).then_some(()))
        })?;
        broker.kill9()?;
        broker = Broker::start(&spec)?;
    }
    producer.flush(TIMEOUT)?;
    broker.kill9()?;
    let broker = Broker::start(&spec)?;
    assert_eq!(store_format(&spec.data_dir())?, "millrace-store 3");

    config.set("group.id", "unused").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.set("check.crcs", "true").create()?;
    let mut all = TopicPartitionList::new();
    (0..PARTITIONS as i32).try_for_each(|partition| all.add_partition_offset(TOPIC, partition, Offset::Beginning))?;
    consumer.assign(&all)?;
    for _ in 0..KILLS * PER_KILL {
        let record = consumer.poll(TIMEOUT).expect("a record is missing")?;
        let number = record.offset() as u64 * PARTITIONS + record.partition() as u64;
        assert!(number < KILLS * PER_KILL && record.payload() == Some(&value(number)), "record {number} differs");
    }
    drop(consumer);
    broker.stop().map(drop)
}

fn has_write_once_segment(data_dir: &Path) -> Result<bool> {
    let mut files = std::fs::read_dir(data_dir.join("store/journal"))?.flatten();
    Ok(files.any(|file| file.file_name().to_string_lossy().ends_with(".once.seg")))
}

#[test]
fn a_slow_disk_changes_its_segments_with_the_load_and_keeps_every_record() -> Result<()> {
    const MAX_PHASE_BYTES: usize = 80 << 20;
    let mut spec = Spec::new(Peer::Millrace)?.set("memory.limit", "67108864");
    spec.env.extend(slow_syncs(Duration::from_millis(10))?);
    let mut broker = Broker::start(&spec)?;
    Conn::open(spec.port)?.create_and_wait(TOPIC, 1, &[])?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.addr()).set("reconnect.backoff.max.ms", "100");
    let producer: BaseProducer = config.clone().set("enable.idempotence", "true").set("linger.ms", "0").create()?;
    let value_at = |offset: usize, size: usize| {
        let mut value = vec![0; size];
        fill(&mut value, offset as u64 + 1);
        value
    };

    // One batch is in flight, so it is a whole group.
    let mut sizes = Vec::new();
    for (size, is_written_once) in [(900_000, true), (200_000, false)].repeat(2) {
        let first = sizes.len();
        while has_write_once_segment(&spec.data_dir())? != is_written_once {
            assert!((sizes.len() - first) * size < MAX_PHASE_BYTES, "groups of {size} bytes have changed nothing");
            let value = value_at(sizes.len(), size);
            producer.send(BaseRecord::<(), _>::to(TOPIC).payload(&value)).map_err(|(error, _)| error)?;
            producer.flush(TIMEOUT)?;
            sizes.push(size);
        }
    }

    broker.kill9()?;
    broker = Broker::start(&spec)?;

    config.set("group.id", "unused").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.set("check.crcs", "true").create()?;
    let mut all = TopicPartitionList::new();
    all.add_partition_offset(TOPIC, 0, Offset::Beginning)?;
    consumer.assign(&all)?;
    for (offset, size) in sizes.into_iter().enumerate() {
        let record = consumer.poll(TIMEOUT).expect("a record is missing")?;
        assert!(record.payload() == Some(&value_at(offset, size)), "record {offset} differs");
    }
    drop(consumer);
    broker.stop().map(drop)
}

#[test]
fn a_slow_disk_leaves_the_small_batches_of_a_java_producer_in_place() -> Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let written = SmallBatches::produce(&spec)?;
    written.wait_until_in_place()?;
    written.broker.kill9()?;

    SmallBatches::expect(&spec)
}

/// A broker with a slow disk, to which a Java producer has sent small batches.
pub struct SmallBatches {
    pub broker: Broker,
    http_port: u16,
}

impl SmallBatches {
    const RECORDS: usize = 64_000;
    const PARTITIONS: i32 = 100;
    const MEMORY_LIMIT: &str = "67108864";

    fn values() -> Vec<String> {
        (0..1_000).map(|number| format!("{number:04}").repeat(250)).collect()
    }

    /// The producer has batches for many partitions in each request, so the groups are large.
    pub fn produce(spec: &Spec) -> Result<SmallBatches> {
        let http_port = free_port()?;
        let slow = spec.clone().set("memory.limit", Self::MEMORY_LIMIT).set("metrics.level", "PER_BROKER");
        let mut slow = slow.set("http.listeners", &format!("127.0.0.1:{http_port}"));
        slow.env.extend(slow_syncs(Duration::from_millis(50))?);
        let broker = Broker::start(&slow)?;
        Conn::open(spec.port)?.create_and_wait(TOPIC, Self::PARTITIONS, &[])?;

        let payloads = spec.dir.path().join("payloads");
        std::fs::write(&payloads, Self::values().join("\n"))?;

        let args = format!(
            "--bootstrap-server {} --topic {TOPIC} --num-records {} --throughput -1 --payload-file {} \
             --command-property batch.size=8000 linger.ms=200",
            broker.addr(),
            Self::RECORDS,
            payloads.display()
        );
        kafka_tool(&[], "org.apache.kafka.tools.ProducerPerformance", &args.split(' ').collect::<Vec<_>>())?;
        Ok(SmallBatches { broker, http_port })
    }

    pub fn wait_until_in_place(&self) -> Result<()> {
        let is_in_place = || Ok((written_once(self.http_port)? > 0).then_some(()));
        proc::wait_for("a segment that became a data file", TIMEOUT, is_in_place)
    }

    /// Starts the broker, and consumes every record.
    pub fn expect(spec: &Spec) -> Result<()> {
        let broker = Broker::start(&spec.clone().set("memory.limit", Self::MEMORY_LIMIT))?;

        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", broker.addr()).set("group.id", "unused").set("check.crcs", "true");
        // An automatic commit would end a poll without a record.
        let consumer: BaseConsumer = config.set("enable.auto.commit", "false").create()?;
        let mut all = TopicPartitionList::new();
        (0..Self::PARTITIONS)
            .try_for_each(|partition| all.add_partition_offset(TOPIC, partition, Offset::Beginning))?;
        consumer.assign(&all)?;

        let values: HashSet<Vec<u8>> = Self::values().into_iter().map(String::into_bytes).collect();
        let mut next_offsets = [0; Self::PARTITIONS as usize];
        for _ in 0..Self::RECORDS {
            let missing = || format!("{:?} lacks records after the offsets {next_offsets:?}", spec.binary);
            let record = consumer.poll(TIMEOUT).with_context(missing)??;
            let next = &mut next_offsets[record.partition() as usize];
            assert_eq!(record.offset(), *next);
            assert!(record.payload().is_some_and(|value| values.contains(value)), "record {next} differs");
            *next += 1;
        }

        drop(consumer);
        broker.stop().map(drop)
    }
}

fn written_once(http_port: u16) -> Result<u64> {
    let page = metrics(http_port)?;
    let line = page.lines().find(|line| line.starts_with("millrace_store_written_once_bytes_total"));
    Ok(line.and_then(|line| line.rsplit(' ').next()).context("no metric")?.parse()?)
}
