//! A group's lag in each partition, in records and in time.

use std::collections::BTreeMap;

use millrace_client::admin::groups::Group;
use millrace_client::admin::offsets::{BatchTimestamps, EARLIEST, LATEST};
use millrace_client::{Client, Offsets};
use serde::Serialize;

use super::uncommitted::Uncommitted;
use crate::error::Error;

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
    /// Records between the committed offset and the end.
    pub lag: Option<i64>,
    /// The time between the next unread record and the newest, using batch timestamps.
    pub lag_ms: Option<i64>,
    /// The timestamp of the next unread record, if any.
    pub waits_since: Option<i64>,
}

/// The partitions with a committed offset or an assigned member, and those without a committed offset.
pub async fn positions(
    client: &Client,
    group: &Group,
    committed: &Offsets,
) -> Result<(Vec<PartitionOffsets>, Uncommitted), Error> {
    let mut readers: BTreeMap<(String, i32), &str> = BTreeMap::new();
    for member in &group.members {
        let theirs = member.partitions.iter().flat_map(|(topic, all)| all.iter().map(|one| (topic.clone(), *one)));
        readers.extend(theirs.map(|key| (key, member.client_id.as_str())));
    }

    let mut keys: Vec<(String, i32)> = readers.keys().chain(committed.keys()).cloned().collect();
    keys.sort();
    keys.dedup();

    let mut topics: Vec<String> = keys.iter().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();
    let metadata = client.metadata(Some(&topics)).await?;
    let wanted = |topic: &str, partition| keys.binary_search(&(topic.to_owned(), partition)).is_ok();
    let begins = client.list_offsets(&metadata, wanted, EARLIEST).await?;
    let ends = client.list_offsets(&metadata, wanted, LATEST).await?;
    let next = |key: &(String, i32)| Some((*committed.get(key)?).max(*begins.get(key)?));
    let behind = ends.iter().filter(|(key, end)| next(key).is_some_and(|next| next < **end));
    let behind: Offsets = behind.filter_map(|(key, _)| Some((key.clone(), next(key)?))).collect();
    let oldest = client.batch_timestamps(&metadata, &behind).await?;
    let last = behind.keys().filter_map(|key| Some((key.clone(), ends.get(key)? - 1))).collect();
    let newest = client.batch_timestamps(&metadata, &last).await?;

    let position = |key: (String, i32)| {
        let committed = committed.get(&key).copied();
        let end = ends.get(&key).copied();
        let waits_since = oldest.get(&key).map(|stamps| stamps.first);
        let span = |newest: &BatchTimestamps| Some((newest.max - waits_since?).max(0));
        let lag = committed.zip(end).map(|(committed, end)| (end - committed).max(0));

        PartitionOffsets {
            client_id: readers.get(&key).map(|client| (*client).to_owned()),
            committed,
            begin: begins.get(&key).copied(),
            end,
            lag,
            lag_ms: newest.get(&key).and_then(span).or_else(|| lag.filter(|lag| *lag == 0)),
            waits_since,
            topic: key.0,
            partition: key.1,
        }
    };

    Ok((keys.into_iter().map(position).collect(), Uncommitted::find(&metadata, committed)))
}
