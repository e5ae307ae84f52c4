//! Links from Apache Kafka. Expected records and offsets are read from Kafka with a real client.

pub mod clusters;
mod full;
pub mod link;
pub mod reader;
pub mod writer;

use std::time::Duration;

use anyhow::{Result, ensure};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;

use clusters::{Clusters, Release};
use reader::{Isolation, read};
use writer::Writer;

const TIMEOUT: Duration = Duration::from_secs(180);

/// Writes records that differ in every field to `orders-0`.
fn write_varied_records(writer: &Writer) -> Result<()> {
    let now = writer::now_ms()?;
    let headers = OwnedHeaders::new()
        .insert(Header { key: "trace", value: Some("a") })
        .insert(Header { key: "trace", value: Some("b") })
        .insert(Header { key: "null", value: None::<&str> });
    let record = || BaseRecord::<str, str>::to("orders").partition(0);

    writer.send(record().key("headers").payload("1").headers(headers).timestamp(now))?;
    writer.send(record().key("earlier").payload("2").timestamp(now - 3_600_000))?;
    writer.send(record().key("tombstone"))?;
    writer.send(record().payload("no key"))?;
    writer.send(record().key("").payload(""))?;
    writer.flush()
}

fn records_and_a_group_move(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    clusters.kafka.create_topic("orders", 2, 1, &[])?;
    let writer = Writer::idempotent(&clusters.kafka)?;
    write_varied_records(&writer)?;
    writer.write("orders", 1, 0..100)?;
    clusters.kafka.on_any_broker(|conn| {
        conn.coordinator("billing")?;
        ensure!(conn.commit_at("billing", "orders", 1, 40)? == 0, "the coordinator is loading");
        Ok(())
    })?;

    let link = clusters.link(&[])?;
    writer.write("orders", 1, 100..150)?;
    assert_eq!(clusters.wait_for_copy("orders")?.len(), 155);
    link.run(&["verify"])?;
    link.promote()?;

    // Both clusters give their first producer the same id, and its sequence starts at 0 again.
    Writer::idempotent(&clusters.millrace)?.write("orders", 1, 150..160)?;
    let records = read(&clusters.millrace, "orders", Isolation::Committed)?;
    let stored = records.iter().filter(|record| record.partition == 1).map(|record| (record.offset, record.number()));
    assert_eq!(Vec::from_iter(stored), Vec::from_iter((0..160).map(|n| (n, n))));
    assert_eq!(clusters.millrace.connect(1)?.committed("billing", "orders", 1)?, (0, 40));
    clusters.finish()
}

#[test]
fn records_and_a_group_move_from_kafka_4_3() -> Result<()> {
    records_and_a_group_move(Release::V4_3)
}
