//! Links together with tiered storage, backups, the schema registry and feature levels.

use anyhow::Result;
use millrace_tests::cluster::tiering::EARLIEST_LOCAL;
use millrace_tests::harness::{Dir, free_port};
use millrace_tests::raw::registry::RegistryPort;
use serde_json::json as value;

use super::fixture::holds;
use super::*;
use crate::link_kafka::reader::numbers;
use crate::link_kafka::writer::Writer;
use crate::tiering::fixture;

#[test]
fn a_tiered_copy_continues_after_a_restart_with_its_last_batch_in_the_bucket() -> Result<()> {
    let (_bucket, target) = fixture::start(fixture::single_node())?;
    let mut pair = Pair { source: Cluster::start(&nodes(1))?, target };
    pair.source.create_topic("orders", 1, 1, &[])?;
    let writer = Writer::idempotent(&pair.source)?;
    writer.write("orders", 0, 0..100)?;
    run(&pair.source, "topic trim orders --before 10 --yes")?;

    let link =
        pair.link(&["-c", "topic.config.remote.storage.enable=true", "-c", "topic.config.local.retention.ms=1"])?;
    pair.wait_for_bounds("orders")?;
    until("the eviction", || Ok(pair.target.connect(1)?.query_offset("orders", 0, EARLIEST_LOCAL)?.offset == 100))?;

    pair.target.kill9(1)?;
    writer.write("orders", 0, 100..200)?;
    run(&pair.source, "topic trim orders --before 50 --yes")?;
    pair.target.start_node(1)?;

    assert_eq!(numbers(&pair.wait_for_copy("orders")?), Vec::from_iter(50..200));
    link.run(&["verify"])?;
    link.promote()
}

#[test]
fn compacted_offsets_before_an_open_transaction_are_no_upload_lag() -> Result<()> {
    let (_bucket, target) = fixture::start(fixture::single_node())?;
    let mut pair = Pair { source: Cluster::start(&nodes(1))?, target };
    let eager = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    pair.source.create_topic("table", 1, 1, &eager)?;
    for key in [0, 1] {
        Writer::with(&pair.source, &[])?.write("table", 0, key..key + 1)?;
    }

    // The first transaction replaces offset 1. Its marker follows the second's record, so the link does not copy it yet.
    let first = Writer::transactional(&pair.source, "first")?;
    let second = Writer::transactional(&pair.source, "second")?;
    first.write("table", 0, 1..2)?;
    second.write("table", 0, 2..3)?;
    first.commit()?;
    until("the compaction", || {
        Ok(read(&pair.source, "table", Isolation::Committed)?.iter().map(|record| record.offset).eq([0, 2]))
    })?;

    pair.link(&["-c", "topic.config.remote.storage.enable=true"])?;
    until("the copy", || Ok(bounds(&pair.target, "table").is_ok_and(|bounds| bounds == (0, 3))))?;
    let tiering = |field: &str| -> Result<Value> {
        Ok(json(&pair.target, "topic describe table")?[0]["partitions"][0]["tiering"][field].clone())
    };
    until("the first upload", || Ok(tiering("remote_end")? == 1))?;
    until("the end of the lag", || Ok(tiering("upload_lag_ms")? == 0))?;
    holds("no lag", || Ok(tiering("upload_lag_ms")? == 0))?;

    second.commit()?;
    until("the last upload", || Ok(tiering("remote_end")? == 6))?;
    assert_eq!(numbers(&read(&pair.target, "table", Isolation::Committed)?), [0, 1, 2]);
    Ok(())
}

#[test]
fn a_restored_backup_copies_on_from_where_it_was_taken() -> Result<()> {
    let mut pair = Pair::single_nodes()?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    let writer = Writer::idempotent(&pair.source)?;
    writer.write("orders", 0, 0..10)?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;

    let dir = Dir::temp()?;
    let backup = dir.path().join("backup").display().to_string();
    run(&pair.target, &format!("backup create {backup}"))?;
    writer.write("orders", 0, 10..20)?;
    pair.wait_for_bounds("orders")?;

    let data = pair.target.spec(1).data_dir();
    pair.target.kill9(1)?;
    std::fs::remove_dir_all(&data)?;
    run(&pair.target, &format!("backup restore {backup} {}", data.display()))?;
    pair.target.start_node(1)?;

    link.promote()?;
    assert_eq!(numbers(&pair.wait_for_copy("orders")?), Vec::from_iter(0..20));
    Ok(())
}

#[test]
fn the_registry_serves_copied_schemas_and_takes_new_ones_after_the_promotion() -> Result<()> {
    let ports = [free_port()?, free_port()?];
    let [source, target] = ports.map(|port| nodes(1).set("schema.registry.listeners", &format!("127.0.0.1:{port}")));
    let pair = Pair::start(&source, &target)?;
    let schema = |name: &str| value!({"type": "record", "name": name, "fields": []});
    let id = RegistryPort::open(ports[0])?.register("orders-value", &schema("Order"))?;

    let link = pair.link(&[])?;
    until("the schema", || Ok(RegistryPort::open(ports[1])?.schema(id).is_ok_and(|text| text.contains("Order"))))?;
    let refused = RegistryPort::open(ports[1])?.register("users-value", &schema("User")).unwrap_err();
    assert!(refused.to_string().contains("a link copies it"), "{refused}");

    link.promote()?;
    let on_source = RegistryPort::open(ports[0])?.register("items-value", &schema("Item"))?;
    let first = RegistryPort::open(ports[1])?.register("users-value", &schema("User"))?;
    assert!(first > on_source);
    assert_eq!(RegistryPort::open(ports[1])?.register("shops-value", &schema("Shop"))?, first + 1);
    Ok(())
}
