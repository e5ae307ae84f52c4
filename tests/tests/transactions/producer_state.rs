//! Producers whose state the broker has changed or never had.

use anyhow::Result;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeTransactionsRequest, EndTxnRequest, InitProducerIdRequest, TransactionalId,
};
use millrace_tests::cluster::failover::lead;
use millrace_tests::raw::{Batch, ProducePart};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{TIMEOUT, begin, producer, start};
use crate::link_kafka::writer::Writer;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const PRODUCER_FENCED: i16 = 90;

#[test]
fn a_producer_gets_a_new_epoch_after_a_timeout() -> Result<()> {
    let mut cluster = start(1)?;
    let mut conn = cluster.connect(1)?;
    let id = TransactionalId("slow".into());
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![id.clone()]);
    let slow = producer(&cluster, "slow", "3000")?;
    let old = conn.request(0, &describe)?.transaction_states.remove(0);
    begin(&slow, "timed out")?;
    cluster.wait("the timeout", TIMEOUT, |_| {
        Ok((&*conn.request(0, &describe)?.transaction_states[0].transaction_state == "CompleteAbort").then_some(()))
    })?;

    let commit = EndTxnRequest::default()
        .with_transactional_id(id.clone())
        .with_committed(true)
        .with_producer_id(old.producer_id)
        .with_producer_epoch(old.producer_epoch);
    assert_eq!(conn.request(5, &commit)?.error_code, PRODUCER_FENCED);

    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(old.producer_id)
        .with_producer_epoch(old.producer_epoch);
    let new = conn.request(4, &init)?;
    assert_eq!((new.error_code, new.producer_epoch), (0, old.producer_epoch + 1));
    Ok(())
}

#[test]
fn the_java_client_starts_at_sequence_zero_in_a_partition_that_was_never_written() -> Result<()> {
    let cluster = start(1)?;
    for (sequence, error) in [(5, OUT_OF_ORDER_SEQUENCE_NUMBER), (0, 0), (5, 0)] {
        let batch = Batch { producer_id: 7, producer_epoch: 0, sequence, ..Batch::of_values([&b"v"[..]; 5], 0) };
        let part = ProducePart { topic: "t", partition: 0, batch: &batch.encode() };
        let mut conn = cluster.connect(1)?;
        let hello = ApiVersionsRequest::default().with_client_software_name("apache-kafka-java".into());
        conn.request(3, &hello.with_client_software_version("1".into()))?;
        assert_eq!(conn.produce(&part, -1)?.error, error, "sequence {sequence}");
    }
    Ok(())
}

#[test]
fn librdkafka_continues_its_sequence_in_a_recreated_topic() -> Result<()> {
    let mut cluster = start(1)?;
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("enable.idempotence", "true").create()?;
    for _ in 0..2 {
        producer.send(BaseRecord::to("t").partition(0).key("k").payload("")).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)?;
        assert_eq!(cluster.connect(1)?.list_offset("t", 0, -1)?, (0, 1));

        assert_eq!(cluster.connect(1)?.delete_topic("t")?, 0);
        cluster.create_topic("t", 2, 1, &[])?;
    }
    Ok(())
}

#[test]
fn a_client_that_gives_up_a_batch_continues_in_a_recreated_topic() -> Result<()> {
    let mut cluster = start(1)?;
    let mut conn = cluster.connect(1)?;
    let mut send = |sequence| -> Result<i16> {
        let batch = Batch { producer_id: 7, producer_epoch: 0, sequence, ..Batch::of_values([&b"v"[..]], 0) };
        Ok(conn.produce(&ProducePart { topic: "again", partition: 0, batch: &batch.encode() }, -1)?.error)
    };

    assert_eq!(send(5)?, UNKNOWN_TOPIC_OR_PARTITION);
    cluster.create_topic("again", 1, 1, &[])?;
    assert_eq!([send(6)?, send(6)?, send(7)?], [UNKNOWN_TOPIC_OR_PARTITION, 0, 0]);
    Ok(())
}

#[test]
fn a_transaction_follows_an_abort_on_a_leader_that_once_refused_a_batch() -> Result<()> {
    let mut cluster = start(3)?;
    cluster.create_topic("moving", 1, 3, &[])?;
    let writer = Writer::transactional(&cluster, "app")?;

    // The first attempt of each batch goes to the former leader.
    for (number, leader) in (0..).zip([1, 2, 1, 2]) {
        lead(&mut cluster, "moving", leader)?;
        writer.write("moving", 0, number..number + 1)?;
        writer.abort()?;
    }
    writer.write("moving", 0, 9..10)?;
    writer.commit()
}
