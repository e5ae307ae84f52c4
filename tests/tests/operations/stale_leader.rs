//! A replaced leader that does not know it yet. It must not return OFFSET_OUT_OF_RANGE for an offset from the new
//! leader, or the consumer would reset, read everything again and commit that.

use anyhow::Context;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, OffsetForLeaderEpochRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::cluster::{Cluster, PartitionView, Plan, Plane};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Conn, ProducePart, sample_batch};

use super::{TIMEOUT, TOPIC};

const PARTITIONS: i32 = 6;
const RECORDS: usize = 10;
const NONE: i16 = 0;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_COORDINATOR: i16 = 16;
const OFFSETS: &str = "__consumer_offsets";
const GROUP: &str = "moved-on";

/// Fetch versions: only leaders serve the first, and any replica serves the second.
const LEADERS_ONLY: i16 = 4;
const ANYWHERE: i16 = 12;

fn fetch(conn: &mut Conn, partition: i32, offset: i64, version: i16) -> anyhow::Result<i16> {
    fetch_after(conn, (partition, offset), -1, version)
}

/// The error code for a consumer whose last fetched record has leader epoch `epoch`.
fn fetch_after(conn: &mut Conn, (partition, offset): (i32, i64), epoch: i32, version: i16) -> anyhow::Result<i16> {
    let part = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(epoch)
        .with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(TopicName(StrBytes::from_static_str(TOPIC))).with_partitions(vec![part]);
    let request = FetchRequest::default().with_max_wait_ms(100).with_min_bytes(1).with_topics(vec![topic]);
    let response = conn.request(version, &request)?;
    let found = response.responses.first().and_then(|topic| topic.partitions.first()).context("no partition")?;
    anyhow::ensure!(found.diverging_epoch.epoch == -1, "unexpected diverging epoch");
    Ok(found.error_code)
}

/// The error code and end offset from OffsetForLeaderEpoch.
fn epoch_end(conn: &mut Conn, partition: i32, epoch: i32) -> anyhow::Result<(i16, i64)> {
    let part = OffsetForLeaderPartition::default()
        .with_partition(partition)
        .with_current_leader_epoch(-1)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(vec![part]);
    let request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response = conn.request(4, &request)?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first()).context("no partition")?;
    Ok((found.error_code, found.end_offset))
}

/// Waits until broker `via` reports a leader other than `not`.
fn view(cluster: &mut Cluster, via: i32, (topic, partition): (&str, i32), not: i32) -> anyhow::Result<PartitionView> {
    cluster.wait("a leader", TIMEOUT, |cluster| {
        let views = cluster.connect(via).and_then(|mut conn| conn.partitions(topic)).unwrap_or_default();
        Ok(views.into_iter().find(|v| v.index == partition && v.leader >= 0 && v.leader != not))
    })
}

/// Produces a batch to the leader and returns the log end offset.
fn produce(cluster: &mut Cluster, leader: i32, partition: i32) -> anyhow::Result<i64> {
    let batch = sample_batch(RECORDS * 100, 100);
    cluster.wait("an acknowledged batch", TIMEOUT, |cluster| {
        let part = ProducePart { topic: TOPIC, partition, batch: &batch };
        let done = cluster.connect(leader).and_then(|mut conn| conn.produce(&part, -1));
        Ok(done.ok().filter(|done| done.error == NONE).map(|done| done.base_offset + RECORDS as i64))
    })
}

/// A leader that is sure of its leadership does report an offset beyond its end as out of range.
fn beyond_the_end(cluster: &mut Cluster, view: &PartitionView, end: i64) -> anyhow::Result<()> {
    let (partition, epoch) = (view.index, view.leader_epoch);
    cluster.wait("OFFSET_OUT_OF_RANGE from a confirmed leader", TIMEOUT, |cluster| {
        let mut conn = cluster.connect(view.leader)?;
        let responses = (fetch(&mut conn, partition, end + 1, ANYWHERE)?, epoch_end(&mut conn, partition, epoch + 1)?);
        Ok((responses == (OFFSET_OUT_OF_RANGE, (NONE, -1))).then_some(()))
    })
}

/// Partitions `node` from the other nodes in both directions, and returns those. Clients still reach all nodes.
fn partition_node(cluster: &mut Cluster, node: i32, plane: Plane) -> anyhow::Result<Vec<i32>> {
    let others: Vec<i32> = cluster.ids().into_iter().filter(|id| *id != node).collect();
    for other in &others {
        cluster.cut(node, *other, plane)?;
        cluster.cut(*other, node, plane)?;
    }
    Ok(others)
}

fn replace_leader(cluster: &mut Cluster, controller: bool) -> anyhow::Result<()> {
    let active = cluster.active_controller()?;
    let views = cluster.leaders(TOPIC)?;
    let old = views.into_iter().find(|v| (v.leader == active) == controller).context("no such leader")?;
    let (partition, leader) = (old.index, old.leader);
    let end = produce(cluster, leader, partition)?;
    beyond_the_end(cluster, &old, end)?;
    let others = partition_node(cluster, leader, Plane::All)?;
    let new = view(cluster, others[0], (TOPIC, partition), leader)?;
    let newer = produce(cluster, new.leader, partition)?;
    let mut conn = cluster.connect(leader)?;
    assert_eq!(fetch(&mut conn, partition, end, LEADERS_ONLY)?, NONE, "the old leader must still be stale");
    for version in [LEADERS_ONLY, ANYWHERE] {
        assert_eq!(fetch(&mut conn, partition, newer, version)?, NOT_LEADER_OR_FOLLOWER);
    }
    assert_eq!(fetch_after(&mut conn, (partition, end), new.leader_epoch, ANYWHERE)?, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(epoch_end(&mut conn, partition, new.leader_epoch)?, (NOT_LEADER_OR_FOLLOWER, -1));
    assert_eq!(
        fetch(&mut conn, partition, end, LEADERS_ONLY)?,
        NONE,
        "the old leader must still serve its own records"
    );
    cluster.heal()?;
    // The old leader learns of its successor, then replicates the records.
    cluster.wait("the records at the old leader", TIMEOUT, |cluster| {
        let error = fetch(&mut cluster.connect(leader)?, partition, newer, ANYWHERE)?;
        assert!([NONE, NOT_LEADER_OR_FOLLOWER].contains(&error), "error {error}");
        Ok((error == NONE).then_some(()))
    })?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    let now = view(cluster, others[0], (TOPIC, partition), -1)?;
    assert_eq!(fetch(&mut cluster.connect(now.leader)?, partition, newer, LEADERS_ONLY)?, NONE);
    Ok(())
}

#[test]
fn a_stale_leader_does_not_reset_consumer_offsets() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).namespaces())?;
    cluster.create_topic(TOPIC, PARTITIONS, 3, &[])?;
    // First with a stale active controller in the same process, then without.
    replace_leader(&mut cluster, true)?;
    replace_leader(&mut cluster, false)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

/// Commits an offset at `coordinator`, with retries.
fn commit(cluster: &mut Cluster, coordinator: i32, offset: i64) -> anyhow::Result<()> {
    cluster.wait("an acknowledged commit", TIMEOUT, |cluster| {
        let done = cluster.connect(coordinator).and_then(|mut conn| conn.commit(GROUP, TOPIC, offset));
        Ok(matches!(done, Ok(NONE)).then_some(()))
    })
}

/// The coordinator moves while the old one is unreachable. A consumer then queries the old one before it learns of the
/// move.
fn move_coordinator(cluster: &mut Cluster, offset: i64, outage: Outage) -> anyhow::Result<()> {
    let old = cluster.leader(OFFSETS, 0)?;
    commit(cluster, old, offset)?;
    let others = match outage {
        Outage::Partitioned(plane) => partition_node(cluster, old, plane)?,
        Outage::Paused => {
            cluster.pause(old)?;
            cluster.ids().into_iter().filter(|id| *id != old).collect()
        }
    };
    let new = view(cluster, others[0], (OFFSETS, 0), old)?.leader;
    commit(cluster, new, offset + 1)?;
    // A paused process reads the request when it resumes.
    let mut conn = cluster.connect(old)?;
    let request = std::thread::spawn(move || conn.committed(GROUP, TOPIC, 0));
    if outage == Outage::Paused {
        cluster.resume(old)?;
    }
    let response = request.join().unwrap()?;
    assert!(
        [(NOT_COORDINATOR, -1), (NONE, offset + 1)].contains(&response),
        "{outage:?}: {response:?}, {offset} is stale"
    );
    cluster.heal()?;
    // Until it catches up, it reports itself as the leader and appears healthy.
    view(cluster, old, (OFFSETS, 0), old)?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.wait_in_sync(OFFSETS, TIMEOUT)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Partitioned(Plane),
    Paused,
}

#[test]
fn a_stale_coordinator_returns_no_outdated_offset() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3).set("offsets.topic.num.partitions", "1");
    let mut cluster = Cluster::start(&plan.namespaces())?;
    cluster.create_topic(TOPIC, 1, 3, &[])?;
    cluster.wait("a coordinator", TIMEOUT, |cluster| Ok(cluster.on_any_broker(|conn| conn.coordinator(GROUP)).ok()))?;
    cluster.wait_in_sync(OFFSETS, TIMEOUT)?;
    move_coordinator(&mut cluster, 10, Outage::Paused)?;
    move_coordinator(&mut cluster, 20, Outage::Partitioned(Plane::Controllers))?;
    move_coordinator(&mut cluster, 30, Outage::Partitioned(Plane::All))?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
