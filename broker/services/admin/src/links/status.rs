//! A link with its topics and partitions. Offsets count transaction markers and compacted records too.

use std::collections::BTreeMap;

use millrace_wire::extensions::{CopiedPartition, CopiedTransaction, link_state};
use serde::Serialize;

use crate::finding::Finding;

#[derive(Debug, Serialize)]
pub struct Link {
    pub name: String,
    /// `active`, `paused` or `promoted`.
    pub state: String,
    pub source: String,
    pub source_cluster_id: String,
    pub created_ms: i64,
    pub settings: BTreeMap<String, String>,
    /// The broker that follows the source's topics and groups.
    pub coordinator: Option<i32>,
    /// When it last saw all topics of the source.
    pub refreshed_ms: Option<i64>,
    pub groups: i32,
    /// Up to 100 of those that have members at the source.
    pub active_groups: Vec<String>,
    /// Offsets that are still to be copied. Null while that is unknown for a partition, and before the first refresh.
    pub lag: Option<i64>,
    pub percent: Option<u8>,
    /// What the brokers that responded have copied since they started.
    pub copied_bytes: i64,
    pub findings: Vec<Finding>,
    pub topics: Vec<LinkedTopic>,
    /// Whether all brokers that responded show the same states.
    #[serde(skip)]
    pub is_applied: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct LinkedTopic {
    pub name: String,
    /// `copying`, `failed`, `promoting` or `promoted`.
    pub state: String,
    pub since_ms: i64,
    pub partition_count: i32,
    pub lag: Option<i64>,
    pub percent: Option<u8>,
    /// Why the copy has failed, or makes no progress.
    pub error: Option<String>,
    /// Why its last promotion returned to copying.
    pub cancelled: Option<String>,
    /// Without those that have no leader, or whose leader did not respond.
    pub partitions: Vec<LinkedPartition>,
}

#[derive(Debug, Clone, Serialize)]
pub struct LinkedPartition {
    pub partition: i32,
    pub leader: i32,
    pub start_offset: i64,
    /// One past the last copied offset that is committed here.
    pub end_offset: i64,
    /// The source's offsets as of `source_seen_ms`. Null until this leader has reached the source.
    pub source_start_offset: Option<i64>,
    pub source_stable_offset: Option<i64>,
    pub source_end_offset: Option<i64>,
    pub source_seen_ms: Option<i64>,
    pub lag: Option<i64>,
    pub error: Option<String>,
    /// Those whose marker is not copied yet.
    pub open_transactions: Vec<SourceTransaction>,
    /// Those that a forced promotion has aborted. They may have committed at the source.
    pub aborted_transactions: Vec<SourceTransaction>,
    /// Its leader has yet to compare its last batch with the source.
    #[serde(skip)]
    pub is_unverified: bool,
    /// See [`CopiedPartition::unproven_tail_id`].
    #[serde(skip)]
    pub unproven_tail_id: i64,
}

/// A transaction of the source in a copied partition.
#[derive(Debug, Clone, Serialize)]
pub struct SourceTransaction {
    /// The source's id.
    pub producer_id: i64,
    pub first_offset: i64,
}

pub(super) fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

impl LinkedPartition {
    pub(super) fn new(leader: i32, reported: CopiedPartition) -> LinkedPartition {
        let end_offset = known(reported.promoted_end_offset).unwrap_or(reported.high_watermark);
        // The offsets below the source's start need no copying, but the copy's end must still reach it.
        let copied = end_offset.max(reported.source_start_offset.min(reported.source_end_offset - 1));
        let transaction = |txn: &CopiedTransaction| SourceTransaction {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
        };

        LinkedPartition {
            partition: reported.index,
            leader,
            start_offset: reported.log_start_offset,
            end_offset,
            source_start_offset: known(reported.source_start_offset),
            source_stable_offset: known(reported.source_stable_offset),
            source_end_offset: known(reported.source_end_offset),
            source_seen_ms: known(reported.source_seen_ms),
            lag: known(reported.source_end_offset).map(|end| (end - copied).max(0)),
            open_transactions: reported.open.iter().map(transaction).collect(),
            aborted_transactions: reported.aborted.iter().map(transaction).collect(),
            is_unverified: reported.is_unverified,
            unproven_tail_id: reported.unproven_tail_id,
            error: reported.error,
        }
    }

    fn source_length(&self) -> Option<i64> {
        Some(self.source_end_offset? - self.source_start_offset?)
    }
}

impl LinkedTopic {
    pub fn is_promoted(&self) -> bool {
        self.state == link_state::PROMOTED
    }

    pub fn has_all_partitions(&self) -> bool {
        self.partitions.len() == self.partition_count as usize
    }

    /// The offsets that the source has, as far as that is known.
    pub fn source_length(&self) -> i64 {
        self.partitions.iter().filter_map(LinkedPartition::source_length).sum()
    }

    /// The lag of those partitions for which it is known.
    pub fn known_lag(&self) -> i64 {
        self.partitions.iter().filter_map(|partition| partition.lag).sum()
    }
}

/// 100 only without lag.
pub(super) fn percent(lag: i64, length: i64) -> u8 {
    if lag == 0 {
        return 100;
    }
    ((1.0 - lag as f64 / length.max(lag) as f64) * 100.0).min(99.0) as u8
}
