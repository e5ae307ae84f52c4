//! The offsets and sizes of partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Broker, Client, Offsets, TopicPartition, name_of};
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use serde::Serialize;

use crate::deadline::Deadline;
use crate::error::Error;
use crate::replica_sizes::Sizes;
use crate::tiering::{PartitionTiering, TieredTopics, TieringReport, TopicTiering};
use crate::timestamp::now_ms;

/// Offsets that take longer are unknown, so that a hung leader does not block the listing.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(2);
/// For more topics, DescribeTiering asks for all, which keeps the request small.
const MAX_NAMED_TOPICS: usize = 1_000;

/// The extent of a partition. A field is null if the leader does not report it to this user.
#[derive(Debug, Default, Serialize)]
pub struct Extent {
    pub begin: Option<i64>,
    pub end: Option<i64>,
    /// `end - begin`, which includes transaction markers and compacted records.
    pub records: Option<i64>,
    /// The size of the leader's replica, and of the records that are only in the bucket.
    pub bytes: Option<u64>,
    /// Absent unless the topic is tiered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiering: Option<PartitionTiering>,
}

#[derive(Default)]
pub struct Extents {
    begins: Offsets,
    ends: Offsets,
    sizes: Sizes,
    tiered: TieredTopics,
}

impl Extents {
    /// Queries the leaders of all partitions in `metadata`.
    pub async fn fetch(client: &Client, metadata: &MetadataResponse) -> Result<Extents, Error> {
        let offsets = async |position| {
            let listed = tokio::time::timeout(OFFSETS_TIMEOUT, client.list_offsets(metadata, |_, _| true, position));
            listed.await.ok().and_then(Result::ok).unwrap_or_default()
        };
        let (begins, ends, sizes, tiered) =
            futures::join!(offsets(EARLIEST), offsets(LATEST), Sizes::fetch(client), tiered_topics(client, metadata));
        Ok(Extents { begins, ends, sizes: sizes?, tiered })
    }

    pub fn of(&self, topic: &str, partition: &MetadataResponsePartition) -> Extent {
        let key = (topic.to_owned(), partition.partition_index);
        let begin = self.begins.get(&key).copied();
        let end = self.ends.get(&key).copied();
        let records = begin.zip(end).map(|(begin, end)| (end - begin).max(0));

        let leader = partition.leader_id.0;
        let tiering = self.tiered.partition(topic, key.1, leader);
        let bytes = if self.tiered.contains(topic) {
            tiering.map(PartitionTiering::total_bytes)
        } else {
            self.sizes.of(&key, leader)
        };
        Extent { begin, end, records, bytes, tiering: tiering.cloned() }
    }

    /// `None` unless the topic is tiered.
    pub fn tiering(&self, topic: &MetadataResponseTopic) -> Option<TopicTiering> {
        self.tiered.topic(topic)
    }
}

async fn tiered_topics(client: &Client, metadata: &MetadataResponse) -> TieredTopics {
    let existing = metadata.topics.iter().filter(|topic| topic.error_code == 0);
    let names: Vec<String> = existing.map(|topic| name_of(topic).to_owned()).collect();
    if names.is_empty() {
        return TieredTopics::default();
    }

    let brokers: Vec<Broker> = metadata.brokers.iter().map(Broker::from).collect();
    let topics = if names.len() > MAX_NAMED_TOPICS { &[] } else { &names[..] };
    let report = TieringReport::fetch(client, &brokers, topics, Deadline::after(OFFSETS_TIMEOUT)).await;
    TieredTopics::new(&report, now_ms())
}

/// The offsets of the last `window_ms`, by record timestamp. Omits a partition that reports no offsets.
pub async fn recent(
    client: &Client,
    metadata: &MetadataResponse,
    window_ms: i64,
) -> Result<BTreeMap<TopicPartition, Range<i64>>, Error> {
    let starts = client.list_offsets(metadata, |_, _| true, now_ms() - window_ms).await?;
    let ends = client.list_offsets(metadata, |_, _| true, LATEST).await?;
    let range = |(key, start): (TopicPartition, i64)| {
        ends.get(&key).map(|&end| (key, if start < 0 { end..end } else { start..end }))
    };
    Ok(starts.into_iter().filter_map(range).collect())
}
