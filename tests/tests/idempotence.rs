//! librdkafka's idempotent producer must keep its epoch when batches in flight are refused. After a bump it resends
//! batches that may be stored, and the broker cannot recognize them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::ApiVersionsRequest;
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, proc};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, producer_fields, sample_batch};
use millrace_tests::wait::poll_producer;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const TIMEOUT: Duration = Duration::from_secs(60);
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

#[test]
fn only_librdkafka_gets_the_error_of_the_missing_batch_and_only_once() -> Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    for (software, error) in [("librdkafka", UNKNOWN_TOPIC_OR_PARTITION), ("other", OUT_OF_ORDER_SEQUENCE_NUMBER)] {
        let mut conn = Conn::open(broker.port())?;
        let hello = ApiVersionsRequest::default().with_client_software_name(software.into());
        conn.request(3, &hello.with_client_software_version("1".into()))?;
        let (id, epoch) = conn.init_producer_id()?;

        let mut send = |sequence| -> Result<i16> {
            let mut batch = sample_batch(100, 100);
            producer_fields(&mut batch, id, epoch, sequence);
            Ok(conn.produce(&ProducePart { topic: software, partition: 0, batch: &batch }, -1)?.error)
        };

        assert_eq!(send(0)?, UNKNOWN_TOPIC_OR_PARTITION);
        Conn::open(broker.port())?.create_and_wait(software, 1, &[])?;
        assert_eq!([send(1)?, send(2)?], [error; 2]);
        assert_eq!(send(1)?, OUT_OF_ORDER_SEQUENCE_NUMBER, "the client has given up the missing batch");
        assert_eq!([send(0)?, send(1)?, send(2)?], [0; 3]);
    }
    broker.stop().map(drop)
}

#[test]
fn the_epoch_stays_while_a_partition_alternates_between_refusing_and_accepting() -> Result<()> {
    const EPOCH: std::ops::Range<usize> = 51..53;
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create(&NewTopic {
        name: "t",
        partitions: -1,
        replicas: -1,
        assignment: vec![vec![1, 2]],
        configs: vec![],
    })?;
    cluster.stop(2)?;
    let conn = &mut cluster.connect(1)?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.addr(1).to_string()).set("enable.idempotence", "true");
    config.set("linger.ms", "0").set("batch.num.messages", "1").set("retry.backoff.ms", "1");
    let producer: BaseProducer = config.set("queue.buffering.max.messages", "20").create()?;
    let is_done = AtomicBool::new(false);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let is_full = producer.send(BaseRecord::<(), _>::to("t").payload("x")).is_err();
                poll_producer(&producer, Duration::from_millis(is_full.into()));
            }
        });

        let toggled = (0..150).try_for_each(|_| {
            set_topic_config(conn, "t", "min.insync.replicas", "2")?;
            set_topic_config(conn, "t", "min.insync.replicas", "1")?;
            let end = conn.list_offset("t", 0, -1)?.1;
            proc::wait_for("another record", TIMEOUT, || Ok((conn.list_offset("t", 0, -1)?.1 > end).then_some(())))
        });
        is_done.store(true, Ordering::Relaxed);
        toggled
    })?;
    producer.flush(TIMEOUT)?;

    let last = conn.list_offset("t", 0, -1)?.1 - 1;
    let batch = conn.fetch(&FetchPart { topic: "t", partition: 0, offset: last, max_bytes: 1 << 20 }, 0)?.records;
    assert_eq!(batch[EPOCH], [0, 0]);
    Ok(())
}
