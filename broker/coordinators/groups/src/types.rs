//! Requests and responses of the group coordinator. The API handlers translate them from and to the wire format.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_metadata::{ErrorCode, TopicId};

/// A protocol that a member supports, such as a partition assignor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    pub name: String,
    /// Opaque to the broker, except for the topics of a consumer's subscription.
    pub metadata: Bytes,
}

/// JoinGroup.
#[derive(Debug, Clone)]
pub struct JoinRequest {
    pub group_id: String,
    /// Empty for a new member.
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocol_type: String,
    pub protocols: Vec<Protocol>,
    pub reason: Option<String>,
    /// From version 4, a new dynamic member first receives its id and then rejoins with it (KIP-394).
    pub require_known_member_id: bool,
    /// From version 9, the response may tell a static leader to skip the assignment (KIP-814).
    pub supports_skipping_assignment: bool,
}

/// A member as listed in the leader's JoinGroup response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub metadata: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResponse {
    pub error: ErrorCode,
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: String,
    pub skip_assignment: bool,
    pub member_id: String,
    /// Filled for the leader only.
    pub members: Vec<JoinedMember>,
}

impl JoinResponse {
    pub fn error(error: ErrorCode, member_id: impl Into<String>) -> JoinResponse {
        JoinResponse {
            error,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: String::new(),
            skip_assignment: false,
            member_id: member_id.into(),
            members: Vec::new(),
        }
    }
}

/// SyncGroup.
#[derive(Debug, Clone)]
pub struct SyncRequest {
    pub group_id: String,
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    /// Set from version 5.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// Member id and assignment. Ignored unless the leader sends them.
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncResponse {
    pub error: ErrorCode,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

impl SyncResponse {
    pub fn error(error: ErrorCode) -> SyncResponse {
        SyncResponse { error, protocol_type: None, protocol: None, assignment: Bytes::new() }
    }
}

/// Heartbeat.
#[derive(Debug, Clone)]
pub struct Heartbeat {
    pub group_id: String,
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
}

/// A member in a LeaveGroup request. A static member may be identified by its instance id alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub reason: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub error: ErrorCode,
}

/// A topic id and a partition index.
pub type Partition = (TopicId, i32);
pub type Assignment = BTreeSet<Partition>;

/// ConsumerGroupHeartbeat. `None` means unchanged since the last one.
#[derive(Debug, Clone, Default)]
pub struct ConsumerHeartbeat {
    pub group_id: String,
    /// Empty if the coordinator must generate it.
    pub member_id: String,
    /// 0 to join, −1 to leave, −2 for a static member that will return.
    pub member_epoch: i32,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<String>>,
    pub regex: Option<String>,
    pub assignor: Option<String>,
    pub owned: Option<Assignment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResponse {
    pub member_id: String,
    pub member_epoch: i32,
    pub interval_ms: i32,
    /// `None` if the member already knows it.
    pub assignment: Option<Assignment>,
}

/// An entry of a ConsumerGroupDescribe response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<ConsumerDescription>,
    pub last_rebalance: Option<Rebalance>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDescription {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    pub regex: String,
    /// Includes the partitions that the member has yet to revoke.
    pub assignment: Assignment,
    pub target: Assignment,
    pub is_classic: bool,
}

/// OffsetCommit.
#[derive(Debug, Clone)]
pub struct OffsetCommit {
    pub group_id: String,
    /// −1 for an admin tool or a consumer without group membership.
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    /// The retention time that versions 2–4 may request.
    pub retention_ms: Option<i64>,
    /// The error for an unknown group: GROUP_ID_NOT_FOUND from OffsetCommit 9 and TxnOffsetCommit 6, ILLEGAL_GENERATION
    /// before.
    pub unknown_group_error: ErrorCode,
    pub topics: Vec<CommitTopic>,
}

impl OffsetCommit {
    /// Whether the commit is valid without membership in a consumer or streams group.
    pub(crate) fn needs_no_member(&self, is_group_empty: bool, is_transactional: bool) -> bool {
        let is_anonymous = self.generation == -1 && self.member_id.is_empty() && self.instance_id.is_none();
        (self.generation < 0 && is_group_empty) || (is_transactional && is_anonymous)
    }

    /// Whether the request's version has STALE_MEMBER_EPOCH.
    pub(crate) fn supports_member_epoch(&self) -> bool {
        self.unknown_group_error == ErrorCode::GroupIdNotFound
    }
}

/// The producer of a TxnOffsetCommit.
#[derive(Debug, Clone, Copy)]
pub struct TxnProducer {
    pub id: i64,
    pub epoch: i16,
    /// From `GroupCoordinator::begin_verification`; `None` if each transaction has its own epoch.
    pub verified_at: Option<i64>,
}

/// The result of an OffsetFetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffsets {
    pub topics: Vec<FetchedTopic>,
    /// The group's partitions that have an offset in an open transaction, sorted.
    pub unstable: Vec<(String, i32)>,
}

#[derive(Debug, Clone)]
pub struct CommitTopic {
    pub name: String,
    pub id: TopicId,
    pub partitions: Vec<CommitPartition>,
}

#[derive(Debug, Clone)]
pub struct CommitPartition {
    pub index: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// The error code of each requested partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicResult {
    pub name: String,
    pub partitions: Vec<(i32, ErrorCode)>,
}

/// OffsetFetch of one group.
#[derive(Debug, Clone)]
pub struct OffsetFetch {
    pub group_id: String,
    /// The id and epoch of a member of a consumer group.
    pub member: Option<(String, i32)>,
    /// `None` requests all offsets of the group.
    pub topics: Option<Vec<FetchTopic>>,
}

#[derive(Debug, Clone)]
pub struct FetchTopic {
    pub name: String,
    /// Offsets committed under another topic id are not returned. Zero if unknown.
    pub id: TopicId,
    pub partitions: Vec<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    pub name: String,
    pub partitions: Vec<FetchedOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    pub index: i32,
    /// −1 if no offset is committed.
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// An entry of a ListGroups response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    pub group_id: String,
    pub protocol_type: String,
    pub state: &'static str,
    pub group_type: &'static str,
}

/// The filters of ListGroups, matched case-insensitively. An empty list matches every group.
#[derive(Debug, Clone, Default)]
pub struct ListFilter {
    pub states: Vec<String>,
    pub types: Vec<String>,
}

/// An entry of a DescribeGroups response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub group_id: String,
    pub state: &'static str,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<MemberDescription>,
    /// `None` if the group has not rebalanced since this broker became its coordinator.
    pub last_rebalance: Option<Rebalance>,
}

/// Client-supplied text is truncated to this length. Kafka's clients send no longer reasons.
const MAX_REASON_CHARS: usize = 255;

/// Formats the reason that a client gave for joining or leaving (KIP-800) as `: reason`, or as nothing.
pub(crate) fn reason_suffix(reason: Option<&str>) -> String {
    let reason = sanitize(reason.unwrap_or_default());
    if reason.is_empty() { reason } else { format!(": {reason}") }
}

/// Truncates client-supplied text and replaces control characters, so that it is safe to print on a terminal.
pub(crate) fn sanitize(text: &str) -> String {
    text.chars().take(MAX_REASON_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// The start of a rebalance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebalance {
    /// Milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// The cause, as text for operators.
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Empty unless the group is stable.
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A group's state and offsets, for metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReport {
    pub group_id: Arc<str>,
    /// Kafka's name of the state.
    pub state: &'static str,
    pub members: usize,
    /// Sorted by name.
    pub topics: Vec<TopicReport>,
}

/// A group's committed offsets for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicReport {
    pub topic: String,
    /// Partition, topic id at the time of the commit (zero if unknown), and offset.
    pub offsets: Vec<(i32, TopicId, i64)>,
}

#[doc(hidden)]
pub use crate::compat::in_types::*;
