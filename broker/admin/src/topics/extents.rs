//! The offsets and sizes of partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Client, Offsets, TopicPartition};
use millrace_wire::kp::messages::MetadataResponse;
use millrace_wire::kp::messages::metadata_response::MetadataResponsePartition;
use serde::Serialize;

use crate::error::Error;
use crate::replica_sizes::Sizes;
use crate::timestamp::now_ms;

/// Offsets that take longer are unknown, so that a hung leader does not block the listing.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(2);

/// The extent of a partition. A field is null if the leader does not report it to this user.
#[derive(Debug, Default, Serialize)]
pub struct Extent {
    pub begin: Option<i64>,
    pub end: Option<i64>,
    /// `end - begin`, which includes transaction markers and compacted records.
    pub records: Option<i64>,
    /// The size of the leader's replica.
    pub bytes: Option<u64>,
}

#[derive(Default)]
pub struct Extents {
    begins: Offsets,
    ends: Offsets,
    sizes: Sizes,
}

impl Extents {
    /// Queries the leaders of all partitions in `metadata`.
    pub async fn fetch(client: &Client, metadata: &MetadataResponse) -> Result<Extents, Error> {
        let offsets = async |position| {
            let listed = tokio::time::timeout(OFFSETS_TIMEOUT, client.list_offsets(metadata, |_, _| true, position));
            listed.await.ok().and_then(Result::ok).unwrap_or_default()
        };
        let (begins, ends, sizes) = futures::join!(offsets(EARLIEST), offsets(LATEST), Sizes::fetch(client));
        Ok(Extents { begins, ends, sizes: sizes? })
    }

    pub fn of(&self, topic: &str, partition: &MetadataResponsePartition) -> Extent {
        let key = (topic.to_owned(), partition.partition_index);
        let begin = self.begins.get(&key).copied();
        let end = self.ends.get(&key).copied();
        let records = begin.zip(end).map(|(begin, end)| (end - begin).max(0));
        Extent { begin, end, records, bytes: self.sizes.of(&key, partition.leader_id.0) }
    }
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
