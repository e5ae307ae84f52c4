//! The tiered storage of a topic and of its partitions, as the command and the console show it.

use std::collections::{BTreeMap, BTreeSet};

use millrace_wire::extensions::{TieredReplica, TieringFailure};
use millrace_wire::messages::metadata_response::MetadataResponseTopic;
use serde::Serialize;

use super::reasons::{EMPTY, INTERNAL_TOPIC, explain};
use super::report::TieringReport;
use crate::text::some;

/// A topic lists at most this many different errors.
const MAX_ERRORS: usize = 5;

/// One partition, as its leader reports it.
#[derive(Debug, Clone, Serialize)]
pub struct PartitionTiering {
    /// The first offset on the leader's disk.
    pub local_begin: i64,
    /// One past the last uploaded offset; null before the first upload.
    pub remote_end: Option<i64>,
    pub local_bytes: u64,
    pub remote_bytes: u64,
    /// The size of the committed records that are not uploaded.
    pub upload_lag_bytes: u64,
    /// How long the first of them has been ready for its upload.
    pub upload_lag_ms: i64,
    /// Why the leader keeps its oldest records.
    pub retained_for: String,
    /// The current failure of this partition, or else of all uploads of its leader.
    pub error: Option<String>,
}

impl PartitionTiering {
    fn new(replica: &TieredReplica, broker_error: Option<&TieringFailure>, now_ms: i64) -> PartitionTiering {
        let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
        PartitionTiering {
            local_begin: replica.local_start_offset,
            remote_end: Some(replica.remote_end_offset).filter(|end| *end >= 0),
            local_bytes: size(replica.local_bytes),
            remote_bytes: size(replica.remote_bytes),
            upload_lag_bytes: size(replica.pending_bytes),
            upload_lag_ms: if replica.pending_since_ms < 0 { 0 } else { (now_ms - replica.pending_since_ms).max(0) },
            retained_for: replica.retained_for.clone(),
            error: replica.error.as_ref().or(broker_error).map(|failure| failure.message.clone()),
        }
    }

    /// The size of all records, wherever they are.
    pub fn total_bytes(&self) -> u64 {
        self.local_bytes.max(self.remote_bytes + self.upload_lag_bytes)
    }
}

/// The totals of a topic's leaders. A number is null if a leader does not report it.
#[derive(Debug, Clone, Serialize)]
pub struct TopicTiering {
    pub local_bytes: Option<u64>,
    pub remote_bytes: Option<u64>,
    pub upload_lag_bytes: Option<u64>,
    /// The largest of a partition.
    pub upload_lag_ms: Option<i64>,
    /// Why records stay on the leaders' disks, with the partitions.
    pub reasons: Vec<String>,
    /// The current failures on all brokers that have a replica.
    pub errors: Vec<String>,
}

#[derive(Debug, Default)]
struct Reported {
    /// By partition, and by the broker that believes that it leads.
    leaders: BTreeMap<(i32, i32), PartitionTiering>,
    /// The brokers of each error.
    errors: BTreeMap<String, BTreeSet<i32>>,
}

/// The tiered topics, by name. Internal topics are uploaded too, but stay whole on the disks.
#[derive(Debug, Default)]
pub struct TieredTopics(BTreeMap<String, Reported>);

impl TieredTopics {
    pub fn new(report: &TieringReport, now_ms: i64) -> TieredTopics {
        let mut topics: BTreeMap<String, Reported> = BTreeMap::new();
        for (id, broker) in &report.brokers {
            for replica in broker.replicas.iter().filter(|replica| replica.retained_for != INTERNAL_TOPIC) {
                let topic = topics.entry(replica.topic.clone()).or_default();
                for error in broker.error.iter().chain(&replica.error) {
                    topic.errors.entry(error.message.clone()).or_default().insert(*id);
                }
                if replica.is_leader {
                    let partition = PartitionTiering::new(replica, broker.error.as_ref(), now_ms);
                    topic.leaders.insert((replica.partition, *id), partition);
                }
            }
        }
        TieredTopics(topics)
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub fn partition(&self, topic: &str, index: i32, leader: i32) -> Option<&PartitionTiering> {
        self.0.get(topic)?.leaders.get(&(index, leader))
    }

    /// `None` if the topic is not tiered.
    pub fn topic(&self, topic: &MetadataResponseTopic) -> Option<TopicTiering> {
        let reported = self.0.get(millrace_client::name_of(topic))?;
        let keys = topic.partitions.iter().map(|partition| (partition.partition_index, partition.leader_id.0));
        let known: BTreeMap<i32, &PartitionTiering> =
            keys.filter_map(|key| Some((key.0, reported.leaders.get(&key)?))).collect();
        let is_complete = known.len() == topic.partitions.len();
        let sum = |size: fn(&PartitionTiering) -> u64| is_complete.then(|| known.values().copied().map(size).sum());

        let errors = reported.errors.iter().take(MAX_ERRORS);
        let errors = errors.map(|(error, ids)| format!("broker {}: {error}", some(ids.iter().map(i32::to_string))));
        Some(TopicTiering {
            local_bytes: sum(|partition| partition.local_bytes),
            remote_bytes: sum(|partition| partition.remote_bytes),
            upload_lag_bytes: sum(|partition| partition.upload_lag_bytes),
            upload_lag_ms: known.values().map(|partition| partition.upload_lag_ms).max().filter(|_| is_complete),
            reasons: reasons(&known),
            errors: errors.collect(),
        })
    }
}

fn reasons(partitions: &BTreeMap<i32, &PartitionTiering>) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (index, partition) in partitions.iter().filter(|(_, partition)| partition.retained_for != EMPTY) {
        by_reason.entry(&partition.retained_for).or_default().push(index.to_string());
    }

    let sentence = |(reason, indexes): (&str, Vec<String>)| {
        format!("Records of partition {} stay on the disk because {}.", some(indexes), explain(reason))
    };
    by_reason.into_iter().map(sentence).collect()
}
