//! Groups of the streams protocol (KIP-1071), whose tasks the coordinator assigns.

pub(crate) mod assignor;
pub(crate) mod group;
pub(crate) mod member;
mod task_offsets;
mod tasks;
pub(crate) mod topology;
mod types;

pub use assignor::NAME as ASSIGNOR;
pub use millrace_schema::records::streams_group_member_metadata_value::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue as MemberMetadata,
};
pub use millrace_schema::records::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue as Topology, Subtopology, TopicConfig, TopicInfo,
};
pub use task_offsets::{ReportedOffsets, TaskOffset};
pub use tasks::{Role, Task, Tasks, by_subtopology, tasks_of};
pub use topology::topics_of;
pub use types::*;
