//! Settings, requests and responses of share groups.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::TopicId;

use crate::types::{Assignment, Partition};

/// The `group.share.*` settings of the group coordinator. A group's own config overrides the first three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub max_size: usize,
}

impl Default for ShareSettings {
    fn default() -> Self {
        ShareSettings {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            max_size: 200,
        }
    }
}

/// ShareGroupHeartbeat. `None` means unchanged since the last one.
#[derive(Debug, Clone, Default)]
pub struct ShareHeartbeat {
    pub group_id: String,
    pub member_id: String,
    /// 0 to join, −1 to leave.
    pub member_epoch: i32,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: Option<BTreeSet<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareHeartbeatResponse {
    pub member_epoch: i32,
    pub interval_ms: i32,
    /// `None` if the member already knows it.
    pub assignment: Option<Assignment>,
    /// Partitions that are assigned once they have state.
    pub initialize: Option<StateChange>,
}

/// Work for the share coordinator. The caller performs it and then reports it with
/// `GroupCoordinator::finish_share_change`. A group has one at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct StateChange {
    pub group_id: String,
    pub state_epoch: i32,
    /// Tells the change from a later one.
    pub began_ms: i64,
    pub kind: ChangeKind,
    /// Each with its new start offset, or −1 to leave that to `share.auto.offset.reset`.
    pub partitions: BTreeMap<Partition, i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeKind {
    Initialize,
    DeleteTopics(BTreeSet<TopicId>),
    DeleteGroup,
}

/// What a member has told the coordinator about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareSubscription {
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
}

/// An entry of a ShareGroupDescribe response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub members: Vec<ShareMemberDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareMemberDescription {
    pub member_id: String,
    pub epoch: i32,
    pub subscription: ShareSubscription,
    pub assignment: Assignment,
}
