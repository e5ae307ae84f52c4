//! A topic's entry in a list.

use millrace_client::name_of;
use millrace_metadata::TopicId;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;
use serde::Serialize;

use super::extents::Extents;
use crate::health::Health;
use crate::tiering::TopicTiering;

#[derive(Debug, Serialize)]
pub struct Listed {
    pub name: String,
    pub id: String,
    pub internal: bool,
    pub partitions: usize,
    pub replication_factor: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions with a leader and at least one out-of-sync replica.
    pub under_replicated: usize,
    /// Whether the two counts may be outdated, because there is no active controller.
    pub stale: bool,
    /// The sum of end minus start offsets; null if any is unknown.
    pub records: Option<i64>,
    /// The size of one replica of each partition, with the records that are only in the bucket; null if any is unknown.
    pub bytes: Option<u64>,
    /// Absent unless the topic is tiered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiering: Option<TopicTiering>,
}

impl Listed {
    pub fn new(topic: &MetadataResponseTopic, extents: &Extents, health: &Health) -> Listed {
        let tiering = extents.tiering(topic);
        let extents: Vec<_> = topic.partitions.iter().map(|partition| extents.of(name_of(topic), partition)).collect();
        let counts = health.partitions_of(topic);
        Listed {
            name: name_of(topic).to_owned(),
            id: TopicId(*topic.topic_id.as_bytes()).to_string(),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.iter().map(|p| p.replica_nodes.len()).max().unwrap_or(0),
            offline: counts.offline,
            under_replicated: counts.under_replicated,
            stale: health.is_stale(),
            records: extents.iter().map(|extent| extent.records).sum(),
            bytes: extents.iter().map(|extent| extent.bytes).sum(),
            tiering,
        }
    }
}
