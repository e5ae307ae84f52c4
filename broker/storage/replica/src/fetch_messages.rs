//! The Fetch requests and responses of a replica fetcher.

use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{EpochEnd, PartitionKey};
use millrace_metadata::{ErrorCode, TopicId};

/// A Fetch request to the leader.
#[derive(Debug, Clone, Default)]
pub struct ReplicaFetch {
    /// Partitions whose position changed since the last request, or all of them.
    pub partitions: Vec<ReplicaFetchPartition>,
    /// Partitions to remove from the fetch session.
    pub forgotten: Vec<PartitionKey>,
}

/// The fetch position of one partition.
#[derive(Debug, Clone)]
pub struct ReplicaFetchPartition {
    pub topic_id: TopicId,
    pub topic: Arc<str>,
    pub index: i32,
    /// `i64::MAX` only asks where `last_fetched_epoch` ends, and confirms nothing.
    pub offset: i64,
    /// −1 in an empty log.
    pub last_fetched_epoch: i32,
    pub leader_epoch: i32,
    pub log_start: i64,
    pub max_bytes: usize,
    /// The high watermark, sent only after refusing to truncate below it.
    pub committed: Option<i64>,
}

/// The leader's Fetch response.
#[derive(Debug, Clone, Default)]
pub struct ReplicaFetched {
    /// Only the partitions with changes or errors.
    pub partitions: Vec<ReplicaFetchedPartition>,
}

/// The leader's response for one partition.
#[derive(Debug, Clone)]
pub struct ReplicaFetchedPartition {
    pub topic_id: TopicId,
    pub index: i32,
    pub error: ErrorCode,
    pub high_watermark: i64,
    /// −1 if the leader does not report it.
    pub last_stable_offset: i64,
    /// Also set with OFFSET_OUT_OF_RANGE if the leader reports it; otherwise −1.
    pub log_start: i64,
    pub diverging: Option<EpochEnd>,
    /// Consecutive whole batches.
    pub records: Bytes,
}
