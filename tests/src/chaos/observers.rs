//! Clients that poll end offsets and committed offsets.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::Cx;
use crate::checker::{Commit, CommitKind, EndOffset, History};
use crate::raw::Conn;

const PAUSE: Duration = Duration::from_millis(30);
const LATEST: i64 = -1;
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Sends ListOffsets to each leader, fenced by its leader epoch.
pub fn ends(cx: &Arc<Cx>, _: u32) -> History {
    let mut history = History::default();
    let mut turn = 0;
    while !cx.stop_observing.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE);
        turn += 1;
        let partition = turn as i32 % cx.load.partitions;
        let Some((leader, epoch)) = cx.leader(partition, turn) else {
            continue;
        };
        let begun = cx.now();
        let response = cx.connect(leader).and_then(|mut conn| end(cx, &mut conn, partition, epoch));
        if let Ok(Some(offset)) = response {
            history.ends.push(EndOffset { partition, epoch, offset, begun, ended: cx.now() });
        }
    }
    history
}

/// The latest offset at a leader epoch, or `None` if the broker returns an error.
fn end(cx: &Cx, conn: &mut Conn, partition: i32, epoch: i32) -> anyhow::Result<Option<i64>> {
    const VERSION: i16 = 5;
    let part = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_current_leader_epoch(epoch)
        .with_timestamp(LATEST);
    let name = TopicName(StrBytes::from_string(cx.load.topic.clone()));
    let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![part]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response = conn.request(VERSION, &request)?;
    let part = response.topics.first().and_then(|t| t.partitions.first());
    Ok(part.filter(|p| p.error_code == 0).map(|p| p.offset))
}

/// Fetches the group's committed offsets. A stale coordinator may return old ones, so a response counts only if all
/// brokers still agree on the coordinator afterwards.
pub fn commits(cx: &Arc<Cx>, _: u32) -> History {
    let mut history = History::default();
    let mut turn = 0;
    while !cx.stop_observing.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE);
        turn += 1;
        let partition = turn % cx.load.partitions;
        let Some((coordinator, epoch)) = coordinator(cx) else {
            continue;
        };
        let begun = cx.now();
        let response = cx.connect(coordinator).and_then(|mut c| c.committed(&cx.load.group, &cx.load.topic, partition));
        let ended = cx.now();
        if let Ok((0, offset)) = response
            && self::coordinator(cx) == Some((coordinator, epoch))
        {
            history.commits.push(Commit { partition, offset, kind: CommitKind::Found, begun, ended });
            cx.commits.fetch_add(1, Ordering::Relaxed);
        }
    }
    history
}

/// The group's coordinator with the highest leader epoch, or `None` unless all brokers respond.
fn coordinator(cx: &Cx) -> Option<(i32, i32)> {
    let mut newest = None;
    for id in cx.addrs.keys() {
        let views = cx.connect(*id).and_then(|mut conn| conn.partitions(OFFSETS_TOPIC)).ok()?;
        let index = partition_of(&cx.load.group, views.len())?;
        let view = views.into_iter().find(|v| v.index == index)?;
        newest = newest.max(Some((view.leader_epoch, view.leader)));
    }
    newest.filter(|(_, leader)| *leader >= 0).map(|(epoch, leader)| (leader, epoch))
}

/// The group's partition of the offsets topic: `Utils.abs(groupId.hashCode()) % partitions`.
fn partition_of(group: &str, partitions: usize) -> Option<i32> {
    let hash = group.encode_utf16().fold(0i32, |h, c| h.wrapping_mul(31).wrapping_add(i32::from(c)));
    (hash & i32::MAX).checked_rem(partitions as i32)
}
