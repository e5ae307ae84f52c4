//! Finds the hot shards of Kinesis streams.

use std::collections::BTreeMap;

use millrace_client::{Client, name_of};
use millrace_metadata::document::OPEN_SHARDS_CONFIG;

use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::topics::recent;

/// The period over which shards are compared.
pub const WINDOW_MINUTES: i64 = 15;
/// A shard is hot if it received this many times the average of the stream's other shards,
const SKEW: i64 = 3;
/// and at least this many records.
const MIN_RECORDS: i64 = 100;
/// Per stream.
const MAX_FINDINGS: usize = 3;

pub struct Shard {
    partition: i32,
    id: i64,
    first_offset: i64,
}

/// The open shards of each stream that has several. Other checks report a cluster that does not respond.
pub async fn list(client: &Client) -> BTreeMap<String, Vec<Shard>> {
    let topics = client.metadata(None).await.map(|metadata| metadata.topics).unwrap_or_default();
    let topics: Vec<_> =
        topics.iter().filter(|topic| topic.partitions.len() > 1).map(|topic| name_of(topic).to_owned()).collect();
    let parse = |entry: &str| match entry.split(':').flat_map(str::parse::<i64>).collect::<Vec<_>>()[..] {
        [partition, id, first_offset] => Some(Shard { partition: partition.try_into().ok()?, id, first_offset }),
        _ => None,
    };
    let streams = client.topic_config(&topics, OPEN_SHARDS_CONFIG).await.unwrap_or_default().into_iter();
    let streams = streams.map(|(name, shards)| (name, shards.split(',').filter_map(parse).collect::<Vec<_>>()));
    streams.filter(|(_, shards)| shards.len() > 1).collect()
}

pub async fn check(client: &Client, streams: &BTreeMap<String, Vec<Shard>>) -> Result<Vec<Finding>, Error> {
    let metadata = client.metadata(Some(&streams.keys().cloned().collect::<Vec<_>>())).await?;
    let recent = recent(client, &metadata, WINDOW_MINUTES * 60_000).await?;
    let mut findings = Vec::new();
    for (stream, shards) in streams {
        let received = |shard: &Shard| {
            let range = recent.get(&(stream.clone(), shard.partition))?;
            Some(((range.end - shard.first_offset.max(range.start)).max(0), shard.id))
        };
        findings.extend(hot(stream, shards.iter().filter_map(received).collect()));
    }
    Ok(findings)
}

/// `received` has each shard's number of records and its id.
fn hot(stream: &str, mut received: Vec<(i64, i64)>) -> Vec<Finding> {
    received.sort_unstable_by(|a, b| b.cmp(a));
    let total = received.iter().map(|(records, _)| records).sum::<i64>();
    let shards = received.len();
    let is_hot = |(records, _): &(i64, i64)| is_hot(*records, total, shards);

    let finding = |(records, id): (i64, i64)| {
        let what = format!(
            "shardId-{id:012} of stream {stream} is a hot shard: it received {records} of {total} records in the last {WINDOW_MINUTES} minutes"
        );
        let remedy =
            "If a few partition keys dominate, use more keys. Otherwise split it with `aws kinesis split-shard`.";
        Finding::new(Severity::Note, what, remedy)
    };

    received.into_iter().take_while(is_hot).take(MAX_FINDINGS).map(finding).collect()
}

/// Whether a shard that received `records` of a stream's `total` is hot. `shards` counts the stream's open shards.
pub fn is_hot(records: i64, total: i64, shards: usize) -> bool {
    shards > 1 && records >= MIN_RECORDS && records * (shards as i64 - 1) >= SKEW * (total - records)
}
