//! Every partition of a throttled link advances, although a single batch fills a response.

use anyhow::Result;
use rdkafka::consumer::Consumer;
use rdkafka::producer::BaseRecord;

use super::*;
use crate::link_kafka::writer::Writer;

/// Each batch has one record of `bytes`.
fn fill(source: &mut Cluster, partitions: i32, batches: i64, bytes: usize) -> Result<()> {
    source.create_topic("orders", partitions, 1, &[])?;
    let writer = Writer::idempotent(source)?;
    let value = "x".repeat(bytes);

    for _ in 0..batches {
        for partition in 0..partitions {
            writer.send(BaseRecord::to("orders").partition(partition).payload(value.as_str()))?;
        }
        writer.flush()?;
    }
    Ok(())
}

#[test]
fn a_pause_may_outlast_the_sources_idle_timeout() -> Result<()> {
    let mut pair = Pair::start(&nodes(1).set("connections.max.idle.ms", "3000"), &nodes(1))?;
    fill(&mut pair.source, 1, 2, 60_000)?;

    pair.link(&["--throttle", "10KB"])?;
    pair.wait_for_bounds("orders")
}

#[test]
fn no_partition_waits_for_the_others_after_an_interruption() -> Result<()> {
    const PARTITIONS: i32 = 6;
    const BATCHES: i64 = 15;

    let mut pair = Pair::single_nodes()?;
    fill(&mut pair.source, PARTITIONS, BATCHES, 60_000)?;
    let ends = || -> Result<Vec<i64>> {
        let mut conn = pair.target.connect(1)?;
        (0..PARTITIONS).map(|partition| Ok(conn.list_offset("orders", partition, LATEST)?.1)).collect()
    };

    let link = pair.link(&["--throttle", "200KB"])?;
    until("the first batches", || Ok(ends().is_ok_and(|ends| ends.iter().all(|end| *end > 0))))?;
    link.run(&["pause"])?;
    let paused = ends()?;
    link.run(&["resume"])?;

    until("the next batches", || {
        let ends = ends()?;
        let have_advanced = ends.iter().zip(&paused).all(|(end, before)| end > before);
        ensure!(have_advanced || !ends.contains(&BATCHES), "from {paused:?} to {ends:?}");
        Ok(have_advanced)
    })
}

/// Under a throttle, those downloads can outlast every promotion. A member of the group `trial` keeps it waiting.
#[test]
fn a_promotion_and_its_cancellation_download_no_batch_again() -> Result<()> {
    const BATCH_BYTES: usize = 900_000;

    let (mut source, proxy) = fixture::behind_proxy()?;
    fill(&mut source, 1, 2, BATCH_BYTES)?;
    let pair = Pair { source, target: Cluster::start(&nodes(1))? };
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;
    let member = fixture::member(&pair.target, "trial", "orders")?;
    member.pause(&member.assignment()?)?;
    commit(&pair.source, "trial", "orders", 2)?;
    let copied_bytes = proxy.response_bytes();

    fixture::begin_promotion(&pair.target, &link)?;
    run(&pair.source, "topic trim orders --before 1 --yes")?;
    pair.wait_for_bounds("orders")?;

    fixture::begin_promotion(&pair.target, &link)?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 0..1)?;
    pair.wait_for_bounds("orders")?;

    drop(member);
    link.promote()?;
    let later_bytes = proxy.response_bytes() - copied_bytes;
    assert!(later_bytes < BATCH_BYTES, "{later_bytes}");
    link.run(&["verify"])
}
