//! Share groups (KIP-932) through Kafka's consumer, its tools and raw requests.

mod dead_letters;
mod fetches;
mod tools;
pub mod truncation;

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest};
use millrace_tests::cluster::share_consumer::{ACCEPT, Range, ShareConsumer};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, kafka_tool, repo_root};
use millrace_tests::raw::Batch;

const TIMEOUT: Duration = Duration::from_secs(120);
const STATE: &str = "__share_group_state";

/// A cluster with topic `t`, which group `g` reads from the beginning.
fn start(nodes: i32, partitions: i32, settings: &[(&str, &str)]) -> Result<Cluster> {
    let common = [
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("group.share.assignment.interval.ms", "0"),
        ("group.share.min.record.lock.duration.ms", "1000"),
    ];
    let plan = common.iter().chain(settings).fold(Plan::combined(Peer::Millrace, nodes), |plan, (k, v)| plan.set(k, v));
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("t", partitions, nodes as i16, &[])?;
    configure(&cluster, &[("share.auto.offset.reset", "earliest")])?;
    Ok(cluster)
}

/// A broker responds once it has applied the change.
fn configure(cluster: &Cluster, configs: &[(&'static str, &'static str)]) -> Result<()> {
    cluster.brokers().into_iter().try_for_each(|id| cluster.connect(id)?.set_group_configs("g", configs))
}

/// Writes one batch with the given numbers as values.
fn produce(cluster: &mut Cluster, partition: i32, values: std::ops::Range<i64>) -> Result<()> {
    let values = Vec::from_iter(values.map(|value| format!("v{value}")));
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let batch = Batch::of_values(values.iter().map(String::as_bytes), now_ms).encode();
    cluster.wait_in_sync("t", TIMEOUT)?;
    let results = cluster.connect(cluster.leader("t", partition)?)?.produce_all("t", &[(partition, &batch)], -1)?;
    ensure!(results[0].1.error == 0, "Produce: error {}", results[0].1.error);
    Ok(())
}

/// Waits until the start offsets of `g` add up to `total` or more.
fn wait_for_start_offsets(cluster: &mut Cluster, total: i64) -> Result<()> {
    let group =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(kafka_protocol::messages::GroupId("g".into()));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(None)]);
    cluster.wait("the group's progress", TIMEOUT, |cluster| {
        // A killed broker is named as the coordinator until the controller has fenced it.
        let response = cluster.on_any_broker(|conn| cluster.connect(conn.coordinator("g")?)?.request(0, &request))?;
        let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        Ok((partitions.map(|partition| partition.start_offset).sum::<i64>() >= total).then_some(()))
    })
}

fn consumer(cluster: &Cluster, member: &str) -> Result<ShareConsumer> {
    ShareConsumer::join(cluster.connect(1)?, ("g", member), "t")
}

fn range(first: i64, last: i64, delivery_count: i16) -> Range {
    Range { partition: 0, first, last, delivery_count }
}

#[test]
fn kafkas_consumer_loses_no_acknowledgement_when_the_coordinator_and_the_leader_are_killed() -> Result<()> {
    const ROUND: i64 = 300;
    let mut cluster = start(3, 3, &[])?;
    let source = repo_root().join("tests/tests/share_groups/Worker.java").display().to_string();
    let args = [cluster.bootstrap(), (9 * ROUND).to_string()];
    let worker = std::thread::spawn(move || kafka_tool(&[], &source, &args));
    for (round, victim) in (0..).zip([Some(STATE), Some("t"), None]) {
        (0..3).try_for_each(|partition| produce(&mut cluster, partition, round * ROUND..(round + 1) * ROUND))?;
        let Some(topic) = victim else { break };
        wait_for_start_offsets(&mut cluster, 3 * round * ROUND + 30)?;
        let id = cluster.leader(topic, 0)?;
        cluster.kill9(id)?;
        wait_for_start_offsets(&mut cluster, 3 * (round + 1) * ROUND)?;
        cluster.start_node(id)?;
        cluster.wait_in_sync(STATE, TIMEOUT)?;
    }
    let printed = worker.join().map_err(|_| anyhow!("the worker's thread panicked"))??;
    ensure!(printed.contains(&format!("seen {}", 9 * ROUND)), "{printed}");
    Ok(())
}

#[test]
fn a_crash_keeps_acknowledgements_and_ends_locks() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    produce(&mut cluster, 0, 0..10)?;
    let mut first = consumer(&cluster, "a")?;
    assert_eq!(first.fetch(&[], ACCEPT)?, [range(0, 9, 1)]);
    first.acknowledge(&[range(0, 1, 1), range(4, 6, 1)], ACCEPT)?;
    cluster.kill9(1)?;
    cluster.start_node(1)?;
    assert_eq!(consumer(&cluster, "b")?.fetch(&[], ACCEPT)?, [range(2, 3, 1), range(7, 9, 1)]);
    Ok(())
}

#[test]
fn a_waiting_fetch_gets_the_records_of_an_expired_lock_and_of_a_closed_connection() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    configure(&cluster, &[("share.record.lock.duration.ms", "1000")])?;
    produce(&mut cluster, 0, 0..10)?;
    let [mut first, mut second] = [consumer(&cluster, "a")?, consumer(&cluster, "b")?];
    assert_eq!(first.fetch(&[], ACCEPT)?, [range(0, 9, 1)]);
    configure(&cluster, &[("share.record.lock.duration.ms", "60000")])?;
    assert_eq!(second.fetch(&[], ACCEPT)?, [range(0, 9, 2)]);
    let refused = first.acknowledge(&[range(0, 9, 1)], ACCEPT).unwrap_err();
    assert_eq!(refused.to_string(), "ShareFetch: errors (0, 121)");
    drop(second);
    assert_eq!(first.fetch(&[], ACCEPT)?, [range(0, 9, 3)]);
    Ok(())
}

#[test]
fn the_waiting_fetch_of_a_closed_session_acquires_nothing() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    produce(&mut cluster, 0, 0..10)?;
    let mut fetcher = consumer(&cluster, "a")?;
    let closer = consumer(&cluster, "a")?;
    assert_eq!(fetcher.fetch(&[], ACCEPT)?, [range(0, 9, 1)]);

    let waiting = std::thread::spawn(move || fetcher.fetch(&[range(0, 4, 1)], ACCEPT));
    wait_for_start_offsets(&mut cluster, 5)?;

    // This session keeps the share partition loaded.
    let mut other = consumer(&cluster, "b")?;
    other.acknowledge(&[], ACCEPT)?;
    closer.leave()?;

    assert_eq!(waiting.join().map_err(|_| anyhow!("the fetch panicked"))??, []);
    assert_eq!(other.fetch(&[], ACCEPT)?, [range(5, 9, 2)]);
    Ok(())
}

/// franz-go follows the leader of every partition error whose id and epoch are not negative.
#[test]
fn an_error_without_a_leader_change_names_no_leader() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    produce(&mut cluster, 0, 0..10)?;
    let mut holder = consumer(&cluster, "a")?;
    let mut other = consumer(&cluster, "b")?;
    holder.fetch(&[], ACCEPT)?;
    other.acknowledge(&[], ACCEPT)?;

    let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![ACCEPT]);
    let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
    let topic = AcknowledgeTopic::default().with_topic_id(other.request.topics[0].topic_id);
    let request = ShareAcknowledgeRequest::default()
        .with_group_id(other.request.group_id)
        .with_member_id(other.request.member_id)
        .with_share_session_epoch(1)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let refused = &other.conn.request(1, &request)?.responses[0].partitions[0];
    assert_eq!((refused.error_code, refused.current_leader.leader_id), (121, -1));

    holder.request.topics[0].partitions[0].partition_index = 7;
    let unknown = &holder.conn.request(1, &holder.request.with_max_wait_ms(0))?.responses[0].partitions[0];
    assert_eq!((unknown.error_code, unknown.current_leader.leader_id), (3, -1));
    Ok(())
}

#[test]
fn a_fetch_waits_for_room_in_the_window() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    configure(&cluster, &[("share.partition.max.record.locks", "100")])?;
    (0..2).try_for_each(|batch| produce(&mut cluster, 0, batch * 100..(batch + 1) * 100))?;
    let [mut first, mut second] = [consumer(&cluster, "a")?, consumer(&cluster, "b")?];
    assert_eq!(first.fetch(&[], ACCEPT)?, [range(0, 99, 1)]);
    second.request.max_wait_ms = 0;
    assert_eq!(second.fetch(&[], ACCEPT)?, []);
    second.request.max_wait_ms = 30_000;
    let waiting = std::thread::spawn(move || second.fetch(&[], ACCEPT));
    first.acknowledge(&[range(0, 99, 1)], ACCEPT)?;
    assert_eq!(waiting.join().map_err(|_| anyhow!("the fetch panicked"))??, [range(100, 199, 1)]);
    Ok(())
}

#[test]
fn narrower_bounds_cap_the_settings_that_a_group_already_has() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    configure(&cluster, &[("share.heartbeat.interval.ms", "15000"), ("share.partition.max.record.locks", "100")])?;
    cluster.stop(1)?;
    let spec = cluster.spec_mut(1)?;
    for (key, value) in
        [("group.share.max.heartbeat.interval.ms", "6000"), ("group.share.min.partition.max.record.locks", "200")]
    {
        spec.settings.push((key.to_owned(), value.to_owned()));
    }
    cluster.start_node(1)?;

    (0..3).try_for_each(|batch| produce(&mut cluster, 0, batch * 100..(batch + 1) * 100))?;
    let mut member = consumer(&cluster, "a")?;
    let acquired = member.fetch(&[], ACCEPT)?;
    assert_eq!(acquired.last().map(|range| range.last), Some(199));

    let rejoin = kafka_protocol::messages::ShareGroupHeartbeatRequest::default()
        .with_group_id(kafka_protocol::messages::GroupId("g".into()))
        .with_member_id("a".into())
        .with_subscribed_topic_names(Some(vec![kafka_protocol::messages::TopicName("t".into())]));
    assert_eq!(member.conn.request(1, &rejoin)?.heartbeat_interval_ms, 6_000);
    Ok(())
}

#[test]
fn the_fetch_quota_throttles_a_share_consumer() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    (0..2).try_for_each(|batch| produce(&mut cluster, 0, batch * 5_000..(batch + 1) * 5_000))?;
    let entity = vec![EntityData::default().with_entity_type("client-id".into()).with_entity_name(None)];
    let ops = vec![OpData::default().with_key("consumer_byte_rate".into()).with_value(1_000.0)];
    let entries = vec![EntryData::default().with_entity(entity).with_ops(ops)];
    let set = cluster.connect(1)?.request(1, &AlterClientQuotasRequest::default().with_entries(entries))?;
    ensure!(set.entries[0].error_code == 0, "{set:?}");
    let mut member = consumer(&cluster, "a")?;
    assert_eq!(member.fetch(&[], ACCEPT)?, [range(0, 4_999, 1)]);
    assert_eq!(member.fetch(&[range(0, 4_999, 1)], ACCEPT)?, []);
    ensure!(member.throttle_time_ms > 0);
    Ok(())
}

#[test]
fn a_recreated_group_does_not_inherit_state_through_an_open_session() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    produce(&mut cluster, 0, 0..5)?;
    let mut member = consumer(&cluster, "m")?;
    let acquired = member.fetch(&[], ACCEPT)?;
    member.acknowledge(&acquired, ACCEPT)?;
    // Like Java's `unsubscribe`, leaves the group and keeps the session.
    let group = kafka_protocol::messages::GroupId("g".into());
    let leave = kafka_protocol::messages::ShareGroupHeartbeatRequest::default().with_group_id(group.clone());
    ensure!(member.conn.request(1, &leave.with_member_id("m".into()).with_member_epoch(-1))?.error_code == 0);
    let delete = kafka_protocol::messages::DeleteGroupsRequest::default().with_groups_names(vec![group]);
    ensure!(member.conn.request(2, &delete)?.results[0].error_code == 0);
    // Waits on the same session until the leader has dropped the old state.
    let dropped = member.fetch(&[], ACCEPT).unwrap_err();
    ensure!(dropped.to_string().contains("errors (3, 0)"), "{dropped}");
    assert_eq!(consumer(&cluster, "m")?.fetch(&[], ACCEPT)?, [range(0, 4, 1)]);
    Ok(())
}

#[test]
fn the_latest_offset_is_kept_when_the_first_consumer_leaves_at_once() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    configure(&cluster, &[("share.auto.offset.reset", "latest")])?;
    let mut first = consumer(&cluster, "first")?;
    first.request.max_wait_ms = 1_000;
    assert_eq!(first.fetch(&[], ACCEPT)?, []);
    first.leave()?;
    produce(&mut cluster, 0, 0..3)?;
    assert_eq!(consumer(&cluster, "second")?.fetch(&[], ACCEPT)?, [range(0, 2, 1)]);
    Ok(())
}

#[test]
fn a_partition_that_is_added_later_is_read_from_its_start() -> Result<()> {
    let mut cluster = start(1, 1, &[])?;
    configure(&cluster, &[("share.auto.offset.reset", "latest")])?;
    produce(&mut cluster, 0, 0..10)?;
    consumer(&cluster, "a")?;

    cluster.grow_topic("t", 2)?;
    produce(&mut cluster, 1, 0..10)?;

    let acquired = cluster.wait("records of the new partition", TIMEOUT, |cluster| {
        let mut member = consumer(cluster, "a")?;
        member.request.max_wait_ms = 500;
        Ok(Some(member.fetch(&[], ACCEPT)?).filter(|ranges| !ranges.is_empty()))
    })?;
    assert_eq!(acquired, [Range { partition: 1, ..range(0, 9, 1) }]);
    Ok(())
}
