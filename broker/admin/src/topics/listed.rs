//! A topic's entry in a list.

use millrace_client::name_of;
use millrace_metadata::TopicId;
use millrace_wire::kp::messages::metadata_response::MetadataResponseTopic;
use serde::Serialize;

use super::extents::Extents;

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
    /// The sum of end minus start offsets; null if any is unknown.
    pub records: Option<i64>,
    /// The size of one replica of each partition; null if any is unknown.
    pub bytes: Option<u64>,
}

impl Listed {
    pub fn new(topic: &MetadataResponseTopic, extents: &Extents) -> Listed {
        let extents: Vec<_> = topic.partitions.iter().map(|partition| extents.of(name_of(topic), partition)).collect();
        let (led, offline): (Vec<_>, Vec<_>) = topic.partitions.iter().partition(|p| p.leader_id.0 >= 0);
        Listed {
            name: name_of(topic).to_owned(),
            id: TopicId(*topic.topic_id.as_bytes()).to_string(),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.iter().map(|p| p.replica_nodes.len()).max().unwrap_or(0),
            offline: offline.len(),
            under_replicated: led.iter().filter(|p| p.isr_nodes.len() < p.replica_nodes.len()).count(),
            records: extents.iter().map(|extent| extent.records).sum(),
            bytes: extents.iter().map(|extent| extent.bytes).sum(),
        }
    }
}
