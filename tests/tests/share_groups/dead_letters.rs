//! Dead-letter topics (KIP-1191).

use anyhow::{Result, ensure};
use kafka_protocol::records::RecordBatchDecoder;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::share_consumer::{ACCEPT, REJECT, RELEASE, ShareConsumer};
use millrace_tests::raw::FetchPart;

use super::tools::millrace;
use super::{TIMEOUT, configure, consumer, produce, range, start, wait_for_start_offsets};

const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// Each dead letter as its value, followed by its header values.
fn letters(cluster: &Cluster, partition: i32) -> Result<Vec<String>> {
    let part = FetchPart { topic: "dlq.t", partition, offset: 0, max_bytes: 1 << 20 };
    let fetched = cluster.connect(cluster.leader("dlq.t", partition)?)?.fetch(&part, 0)?;
    let batches = RecordBatchDecoder::decode_all(&mut &fetched.records[..])?;
    let text = |bytes: &Option<_>| String::from_utf8_lossy(Option::as_deref(bytes).unwrap_or(&b"-"[..])).into_owned();
    let records = batches.iter().flat_map(|batch| &batch.records);
    Ok(records.map(|r| Vec::from_iter([&r.value].into_iter().chain(r.headers.values()).map(text)).join(" ")).collect())
}

#[test]
fn failed_records_reach_a_topic_on_any_broker() -> Result<()> {
    let mut cluster = start(3, 1, &[("errors.deadletterqueue.auto.create.topics.enable", "true")])?;
    let dead_letters =
        [("errors.deadletterqueue.topic.name", "dlq.t"), ("errors.deadletterqueue.copy.record.enable", "true")];
    configure(&cluster, &dead_letters)?;
    configure(&cluster, &[("share.delivery.count.limit", "2")])?;
    produce(&mut cluster, 0, 0..3)?;
    let coordinator =
        cluster.wait("a coordinator", TIMEOUT, |c| Ok(c.on_any_broker(|conn| conn.coordinator("g")).ok()))?;
    let leader = cluster.leader("t", 0)?;
    let mut member = ShareConsumer::join(cluster.connect(coordinator)?, ("g", "a"), "t")?;
    member.conn = cluster.connect(leader)?;
    assert_eq!(member.fetch(&[], ACCEPT)?, [range(0, 2, 1)]);
    member.acknowledge(&[range(0, 0, 1)], REJECT)?;
    wait_for_start_offsets(&mut cluster, 1)?;
    let other = leader % 3 + 1;
    ensure!(cluster.connect(other)?.reassign("dlq.t", 0, Some(&[other]))? == 0);
    cluster.wait("the reassignment", TIMEOUT, |cluster| Ok((cluster.leader("dlq.t", 0)? == other).then_some(())))?;
    member.acknowledge(&[range(1, 1, 1)], ACCEPT)?;
    assert_eq!(member.fetch(&[range(2, 2, 1)], RELEASE)?, [range(2, 2, 2)]);
    member.acknowledge(&[range(2, 2, 2)], RELEASE)?;
    wait_for_start_offsets(&mut cluster, 3)?;
    let expected =
        ["v0 t 0 0 g 1 Offset rejected by client.", "v2 t 0 2 g 2 Offset delivery count exceeded the threshold."];
    assert_eq!(letters(&cluster, 0)?, expected);
    Ok(())
}

#[test]
fn a_dead_letter_waits_across_a_crash_for_a_topic_that_accepts_it() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    cluster.create_topic("dlq.t", 1, 1, &[])?;
    configure(&cluster, &[("errors.deadletterqueue.topic.name", "dlq.t")])?;
    produce(&mut cluster, 0, 0..2)?;
    let mut first = consumer(&cluster, "a")?;
    first.fetch(&[], ACCEPT)?;
    first.acknowledge(&[range(0, 0, 1)], REJECT)?;
    cluster.wait("a warning", TIMEOUT, |c| Ok(c.log_text(1).contains("failed to write dead letters").then_some(())))?;
    let report = millrace(&cluster, "doctor")?;
    ensure!(report.contains("dlq.t of share group g does not accept dead letters"), "{report}");
    ensure!(letters(&cluster, 0)?.is_empty());
    cluster.kill9(1)?;
    cluster.start_node(1)?;
    ensure!(cluster.connect(1)?.delete_topic("dlq.t")? == 0);
    cluster.create_topic("dlq.t", 1, 1, &[ENABLED])?;
    let mut second = consumer(&cluster, "b")?;
    assert_eq!(second.fetch(&[], ACCEPT)?, [range(1, 1, 1)]);
    wait_for_start_offsets(&mut cluster, 1)?;
    assert_eq!(letters(&cluster, 0)?, ["- t 0 0 g 1 Offset rejected by client."]);
    Ok(())
}
