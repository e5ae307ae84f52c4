//! A large fetch from the page cache is read and verified while its response is sent.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use memchr::memmem;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, metrics, proc};
use millrace_tests::raw::calls::{FETCH_VERSION, fetch_body, fetch_response};
use millrace_tests::raw::{Conn, FetchPart, fill, key};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

const TOPIC: &str = "streamed";
const PARTITIONS: i32 = 2;
/// Per partition. Together they fill four segments, so that the first ones are data files.
const RECORDS: u64 = 800;
const VALUE_BYTES: usize = 25_000;
const TIMEOUT: Duration = Duration::from_secs(60);
/// What a storage error becomes in [`FETCH_VERSION`].
const NOT_LEADER: i16 = 6;

fn value(partition: i32, number: u64) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    fill(&mut value, number * PARTITIONS as u64 + partition as u64 + 1);
    value
}

fn start(spec: Spec) -> Result<(Broker, ClientConfig)> {
    let broker = Broker::start(&spec.set("memory.limit", "67108864"))?;
    Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, &[])?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.addr());
    Ok((broker, config))
}

fn producer(config: &mut ClientConfig) -> Result<BaseProducer> {
    Ok(config.set("batch.size", "60000").set("enable.idempotence", "true").create()?)
}

fn produce(producer: &BaseProducer, numbers: std::ops::Range<u64>) -> Result<()> {
    for number in numbers {
        for partition in 0..PARTITIONS {
            let value = value(partition, number);
            producer.send(BaseRecord::<(), _>::to(TOPIC).partition(partition).payload(&value)).map_err(|(e, _)| e)?;
        }
    }
    Ok(producer.flush(TIMEOUT)?)
}

fn part(partition: i32, offset: i64) -> FetchPart<'static> {
    FetchPart { topic: TOPIC, partition, offset, max_bytes: 3 << 20 }
}

/// The first read of a file opens it, and takes no steps. A read before its ingestion does not open it.
fn open_files(broker: &Broker) -> Result<()> {
    let has_records = |path: &&PathBuf| path.metadata().is_ok_and(|file| file.len() > 4 * VALUE_BYTES as u64);
    proc::wait_for("four data files", TIMEOUT, || {
        Ok((data_files(broker)?.iter().filter(has_records).count() >= 4).then_some(()))
    })?;

    let mut conn = Conn::open(broker.port())?;
    for offset in (0..RECORDS as i64).step_by(50) {
        assert_eq!(conn.fetch(&part(0, offset), 0)?.error, 0);
    }
    Ok(())
}

fn data_files(broker: &Broker) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(broker.spec.data_dir().join("store/db"))?.flatten().map(|file| file.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).collect())
}

fn response_memory(http_port: u16) -> Result<u64> {
    let page = metrics(http_port)?;
    let line = page.lines().find(|line| line.starts_with("millrace_answer_memory_bytes")).context("no metric")?;
    Ok(line.rsplit(' ').next().context("no value")?.parse()?)
}

/// Requires these record numbers from each partition, in order. Returns the consumer's errors.
fn consume(mut config: ClientConfig, mut expected: [Vec<u64>; PARTITIONS as usize]) -> Result<Vec<String>> {
    config.set("group.id", "unused").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.set("check.crcs", "true").create()?;
    let mut all = TopicPartitionList::new();
    for partition in 0..PARTITIONS {
        all.add_partition_offset(TOPIC, partition, Offset::Beginning)?;
    }
    consumer.assign(&all)?;

    let mut errors = Vec::new();
    while expected.iter().any(|numbers| !numbers.is_empty()) {
        match consumer.poll(TIMEOUT).context("a record is missing")? {
            Ok(record) => {
                let partition = record.partition();
                let number = expected[partition as usize].remove(0);
                assert!(record.payload() == Some(&value(partition, number)), "record {number} of {partition} differs");
            }
            Err(error) => errors.push(error.to_string()),
        }
        assert!(errors.len() < 10, "{errors:?}");
    }
    Ok(errors)
}

#[test]
fn a_read_committed_consumer_skips_aborted_records() -> Result<()> {
    const PER_TRANSACTION: u64 = 25;
    let (broker, config) = start(Spec::new(Peer::Millrace)?)?;
    let producer = producer(config.clone().set("transactional.id", "writer"))?;
    producer.init_transactions(TIMEOUT)?;

    let is_committed = |number: &u64| number / PER_TRANSACTION % 3 != 2;
    for first in (0..RECORDS).step_by(PER_TRANSACTION as usize) {
        producer.begin_transaction()?;
        produce(&producer, first..first + PER_TRANSACTION)?;
        if is_committed(&first) {
            producer.commit_transaction(TIMEOUT)?;
        } else {
            producer.abort_transaction(TIMEOUT)?;
        }
    }
    open_files(&broker)?;

    let committed: Vec<u64> = (0..RECORDS).filter(is_committed).collect();
    assert_eq!(consume(config, [committed.clone(), committed])?, [""; 0]);
    drop(producer);
    broker.stop().map(drop)
}

#[test]
fn a_stalled_consumer_gets_its_responses_in_order_after_the_page_cache_has_lost_them() -> Result<()> {
    let port = free_port()?;
    let (broker, config) = start(Spec::new(Peer::Millrace)?.set("http.listeners", &format!("127.0.0.1:{port}")))?;
    produce(&producer(&mut config.clone())?, 0..RECORDS)?;
    open_files(&broker)?;

    let mut conn = Conn::open(broker.port())?;
    let expected = [conn.fetch(&part(0, 0), 0)?.records, conn.fetch(&part(1, 7), 0)?.records];
    assert!(memmem::find(&expected[0], &value(0, 100)).is_some());

    // A new connection's socket takes only a part of the first step.
    let mut stalled = Conn::open(broker.port())?;
    stalled.send(key::FETCH, FETCH_VERSION, &fetch_body(&part(0, 0), 0, 1))?;
    stalled.send(key::FETCH, FETCH_VERSION, &fetch_body(&part(1, 7), 0, 1))?;
    stalled.stream().peek(&mut [0])?;
    assert!(response_memory(port)? < 1 << 20, "unread steps count as memory");

    for file in data_files(&broker)?.iter().flat_map(File::open) {
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
    }

    for records in expected {
        assert!(fetch_response(&stalled.receive()?.1)?.2 == records);
    }
    proc::wait_for("free response memory", TIMEOUT, || Ok((response_memory(port)? == 0).then_some(())))?;
    broker.stop().map(drop)
}

#[test]
fn a_client_with_a_request_quota_gets_a_response_that_is_already_read() -> Result<()> {
    let port = free_port()?;
    let (broker, config) = start(Spec::new(Peer::Millrace)?.set("http.listeners", &format!("127.0.0.1:{port}")))?;
    let quota = "--alter --entity-type clients --entity-default --add-config request_percentage=1000";
    let args = format!("--bootstrap-server {} {quota}", broker.addr());
    kafka_tool(&[], "org.apache.kafka.tools.ConfigCommand", &args.split(' ').collect::<Vec<_>>())?;

    produce(&producer(&mut config.clone())?, 0..RECORDS)?;
    open_files(&broker)?;

    let mut stalled = Conn::open(broker.port())?;
    stalled.send(key::FETCH, FETCH_VERSION, &fetch_body(&part(0, 0), 0, 1))?;
    stalled.stream().peek(&mut [0])?;
    assert!(response_memory(port)? > 3 << 19, "the quota would not count a later read");

    drop(stalled);
    broker.stop().map(drop)
}

#[test]
fn the_java_consumer_reads_every_record_over_tls() -> Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let address = format!("localhost:{}", free_port()?);
    let listeners = format!("PLAINTEXT://{},SSL://{address}", spec.addr());
    let spec = spec.set("listeners", &listeners).set("ssl.keystore.type", "PEM");

    let (broker, config) = start(spec.set("ssl.keystore.location", &authority.issue("broker")))?;
    produce(&producer(&mut config.clone())?, 0..RECORDS)?;
    open_files(&broker)?;

    // The consumer verifies each batch's CRC.
    let args = format!(
        "--bootstrap-server {address} --topic {TOPIC} --partition 1 --offset earliest --max-messages {RECORDS} \
         --timeout-ms 60000 --formatter-property print.offset=true --formatter-property print.value=false \
         --command-property security.protocol=SSL --command-property ssl.truststore.type=PEM \
         --command-property ssl.truststore.location={}",
        authority.file
    );
    let args: Vec<&str> = args.split(' ').collect();
    let printed = kafka_tool(&[], "org.apache.kafka.tools.consumer.ConsoleConsumer", &args)?;

    let offsets: Vec<&str> = printed.lines().filter_map(|line| line.strip_prefix("Offset:")).collect();
    assert_eq!(offsets, (0..RECORDS).map(|offset| offset.to_string()).collect::<Vec<_>>());
    broker.stop().map(drop)
}

#[test]
fn damage_closes_one_connection_and_stops_only_its_partition() -> Result<()> {
    const DAMAGED: u64 = 100;
    let spec = Spec::new(Peer::Millrace)?.expect_log("damage").expect_log("checksum");
    // The consumer must be the first to find the damage.
    let (broker, config) = start(spec.set("log.scrub.bytes.per.second", "0"))?;
    let producer = producer(&mut config.clone())?;
    // The damaged record begins a batch.
    produce(&producer, 0..DAMAGED)?;
    produce(&producer, DAMAGED..RECORDS)?;
    open_files(&broker)?;

    for path in data_files(&broker)? {
        if let Some(position) = memmem::find(&fs::read(&path)?, &value(0, DAMAGED)) {
            File::options().write(true).open(path)?.write_all_at(b"damage", position as u64)?;
        }
    }

    consume(config, [(0..DAMAGED).collect(), (0..RECORDS).collect()])?;
    assert_eq!(broker.log_text().matches("cannot complete a response").count(), 1);
    assert_eq!(Conn::open(broker.port())?.fetch(&part(0, DAMAGED as i64), 0)?.error, NOT_LEADER);
    broker.stop().map(drop)
}
