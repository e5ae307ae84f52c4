//! A group's lag in each partition, in records and in time.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::admin::groups::Group;
use millrace_client::admin::share_groups::Positions;
use millrace_client::{Client, TopicPartition};
use millrace_wire::extensions::{ConsumerPosition, UnreadRange};
use serde::Serialize;

use super::uncommitted::Uncommitted;
use crate::error::Error;
use crate::lag::Lag;
use crate::timestamp::now_ms;

/// The group's position in one partition.
#[derive(Debug, Default, Serialize)]
pub struct PartitionOffsets {
    pub topic: String,
    pub partition: i32,
    /// The assigned member's client ID; null if unassigned.
    pub client_id: Option<String>,
    /// The next offset to read; null if nothing was committed.
    pub committed: Option<i64>,
    /// The partition's start and end offsets; null if the leader does not report them.
    pub begin: Option<i64>,
    pub end: Option<i64>,
    /// The lag in records; null if it is unknown.
    pub lag: Option<i64>,
    /// The lag in time, which is the age of the oldest unread record; null if it is unknown.
    pub behind_ms: Option<i64>,
    /// The timestamp of that record, if any.
    pub waits_since: Option<i64>,
    /// Whether an open transaction keeps `read_committed` consumers from the next record.
    pub blocked: bool,
}

impl PartitionOffsets {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// Of the partitions with a committed offset.
    pub fn total(partitions: &[PartitionOffsets]) -> Option<Lag> {
        let committed = partitions.iter().filter(|one| one.committed.is_some());
        Lag::total(committed.map(|one| one.lag.map(|records| Lag::new(records, one.waits_since))))
    }
}

/// The partitions with a committed offset or an assigned member, and those without a committed offset.
pub async fn positions(
    client: &Client,
    group: &Group,
    committed: &Positions,
) -> Result<(Vec<PartitionOffsets>, Uncommitted), Error> {
    let mut readers: BTreeMap<TopicPartition, &str> = BTreeMap::new();
    for member in &group.members {
        let theirs = member.partitions.iter().flat_map(|(topic, all)| all.iter().map(|one| (topic.clone(), *one)));
        readers.extend(theirs.map(|key| (key, member.client_id.as_str())));
    }

    let keys: BTreeSet<&TopicPartition> = readers.keys().chain(committed.offsets.keys()).collect();
    let topics: BTreeSet<String> = keys.iter().map(|(topic, _)| topic.clone()).collect();
    let metadata = client.metadata(Some(&Vec::from_iter(topics))).await?;

    // A consumer without a committed offset that starts at the beginning can be blocked too.
    let wanted = keys.iter().map(|key| position(key, committed.offsets.get(*key).copied().unwrap_or(0)));
    let ranges = client.describe_lag(&wanted.collect::<Vec<_>>()).await?.ranges;
    let now_ms = now_ms();

    let describe = |(key, range): (&TopicPartition, Option<UnreadRange>)| {
        let range = range.as_ref();
        let lag = range.and_then(|range| measure(committed, key, range));
        PartitionOffsets {
            topic: key.0.clone(),
            partition: key.1,
            client_id: readers.get(key).map(|client| (*client).to_owned()),
            committed: committed.offsets.get(key).copied(),
            begin: range.map(|range| range.log_start_offset),
            end: range.map(|range| range.high_watermark),
            lag: lag.map(|lag| lag.records),
            behind_ms: lag.and_then(|lag| lag.age_ms(now_ms)),
            waits_since: lag.and_then(|lag| lag.since_ms),
            blocked: range.is_some_and(|it| (it.last_stable_offset..it.high_watermark).contains(&it.first_offset)),
        }
    };

    let partitions = keys.iter().copied().zip(ranges).map(describe).collect();
    Ok((partitions, Uncommitted::find(&metadata, &committed.offsets)))
}

pub(super) fn position(key: &TopicPartition, offset: i64) -> ConsumerPosition {
    ConsumerPosition { topic: key.0.clone(), partition: key.1, offset }
}

/// `None` without a committed offset.
pub(super) fn measure(committed: &Positions, key: &TopicPartition, range: &UnreadRange) -> Option<Lag> {
    let lag = Lag::of(*committed.offsets.get(key)?, range);
    Some(committed.lags.get(key).map_or(lag, |unfinished| lag.at_most(*unfinished)))
}
