//! Requests and responses of the streams protocol.

use millrace_metadata::command::NewTopic;
use millrace_schema::records::StreamsGroupTopologyValue as Topology;
use millrace_schema::records::streams_group_member_metadata_value::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue as MemberMetadata,
};

use super::task_offsets::ReportedOffsets;
use super::tasks::Tasks;
use crate::types::Rebalance;

/// StreamsGroupHeartbeat. `None` means unchanged.
#[derive(Debug, Clone, Default)]
pub struct StreamsHeartbeat {
    pub group_id: String,
    pub member_id: String,
    /// 0 joins and -1 leaves. With -2, a static member leaves and keeps its tasks until its session ends.
    pub member_epoch: i32,
    pub instance_id: Option<String>,
    /// The version of the endpoint list that the member has.
    pub endpoints_epoch: i32,
    pub client_id: String,
    pub client_host: String,
    pub rack_id: Option<String>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<Topology>,
    pub owned: Option<Tasks>,
    pub offsets: ReportedOffsets,
    pub process_id: Option<String>,
    pub endpoint: Option<Endpoint>,
    pub tags: Option<Vec<KeyValue>>,
    /// Asks all members to shut down.
    pub shutdown: bool,
}

#[derive(Debug, Clone, Default)]
pub struct StreamsHeartbeatResponse {
    pub member_epoch: i32,
    pub interval_ms: i32,
    pub task_offset_interval_ms: i32,
    /// `None` in the response to a leave.
    pub acceptable_recovery_lag: Option<i64>,
    pub statuses: Vec<(Status, String)>,
    /// `None` if unchanged, as is `endpoints`.
    pub assignment: Option<Tasks>,
    pub endpoints_epoch: i32,
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// The internal topics that the caller must create.
    pub missing_topics: Vec<NewTopic>,
}

/// The discriminants are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// The input partitions whose state an endpoint serves to interactive queries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub endpoint: Endpoint,
    pub active: Vec<(String, Vec<i32>)>,
    pub standby: Vec<(String, Vec<i32>)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// Has the partition counts of the internal topics once they exist.
    pub topology: Topology,
    pub members: Vec<StreamsMemberDescription>,
    pub last_rebalance: Option<Rebalance>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsMemberDescription {
    pub id: String,
    pub epoch: i32,
    pub metadata: MemberMetadata,
    pub assignment: Tasks,
    pub target: Tasks,
    pub offsets: ReportedOffsets,
}
