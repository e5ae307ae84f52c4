//! Describes groups and fetches their committed offsets.

use std::collections::BTreeMap;

use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{GroupRebalance, Tagged};
use millrace_wire::messages::consumer_group_describe_response::{Assignment, Member as ConsumerMember};
use millrace_wire::messages::describe_groups_response::DescribedGroupMember;
use millrace_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
    streams_group_describe_response as streams,
};

use crate::client::Client;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::position::Positions;
use crate::protocol::{CONSUMER_PROTOCOL, Offsets, decode_assignment, group_id};

/// The state by which older DescribeGroups versions report a group that does not exist.
const DEAD: &str = "Dead";

/// A group of either protocol.
#[derive(Debug)]
pub struct Group {
    /// Kafka's name: `Stable`, `Empty`, ….
    pub state: String,
    /// The client-side or server-side assignor.
    pub assignor: String,
    pub members: Vec<Member>,
    /// `None` before the first rebalance, and always with Apache Kafka.
    pub last_rebalance: Option<GroupRebalance>,
    /// A share group has start offsets instead of committed offsets, and its members share partitions.
    pub is_share: bool,
}

#[derive(Debug)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// By topic. Empty while the group has no assignment, and for members that are not consumers.
    pub partitions: BTreeMap<String, Vec<i32>>,
}

impl Client {
    /// Describes a group of either protocol.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_group(&self, coordinator: &Broker, name: &str) -> Result<Group, Error> {
        self.at_coordinator(coordinator, name, |at| async move { self.try_describe_group(&at, name).await }).await
    }

    async fn try_describe_group(&self, coordinator: &Broker, name: &str) -> Result<Group, Error> {
        match self.describe_consumer_group(coordinator, name).await {
            Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {}
            Err(error) if error.is_unsupported() => {}
            found => return found,
        }

        match self.describe_streams_group(coordinator, name).await {
            Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {}
            Err(error) if error.is_unsupported() => {}
            found => return found,
        }

        match self.describe_share_group(coordinator, name).await {
            Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {}
            Err(error) if error.is_unsupported() => {}
            found => return found,
        }

        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(name)]);
        let response = self.broker(coordinator).send(&request).await?;
        let result = response.groups.into_iter().next().ok_or(Error::MissingEntry("group"))?;
        let resource = format!("group {name}");
        check(&resource, result.error_code, result.error_message.as_deref())?;
        if &*result.group_state == DEAD {
            check(&resource, ErrorCode::GroupIdNotFound.code(), None)?;
        }

        let consumers = &*result.protocol_type == CONSUMER_PROTOCOL;
        Ok(Group {
            is_share: false,
            state: result.group_state.to_string(),
            assignor: result.protocol_data.to_string(),
            last_rebalance: GroupRebalance::among(&result.unknown_tagged_fields),
            members: result.members.into_iter().map(|member| classic_member(member, consumers)).collect(),
        })
    }

    /// For the consumer protocol of KIP-848.
    async fn describe_consumer_group(&self, coordinator: &Broker, name: &str) -> Result<Group, Error> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(name)]);
        let response = self.broker(coordinator).send(&request).await?;
        let result = response.groups.into_iter().next().ok_or(Error::MissingEntry("group"))?;
        check(&format!("group {name}"), result.error_code, result.error_message.as_deref())?;

        let member = |member: ConsumerMember| Member {
            id: member.member_id.to_string(),
            instance_id: member.instance_id.map(|id| id.to_string()),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: assigned(member.assignment),
        };

        Ok(Group {
            is_share: false,
            state: result.group_state.to_string(),
            assignor: result.assignor_name.to_string(),
            last_rebalance: GroupRebalance::among(&result.unknown_tagged_fields),
            members: result.members.into_iter().map(member).collect(),
        })
    }

    /// For the streams protocol of KIP-1071. A member's partitions are the inputs of its active tasks.
    async fn describe_streams_group(&self, coordinator: &Broker, name: &str) -> Result<Group, Error> {
        let request = StreamsGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
        let response = self.broker(coordinator).send(&request).await?;
        let result = response.groups.into_iter().next().ok_or(Error::MissingEntry("group"))?;
        check(&format!("group {name}"), result.error_code, result.error_message.as_deref())?;

        let subtopologies = result.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
        Ok(Group {
            is_share: false,
            state: result.group_state,
            assignor: "sticky".to_owned(),
            last_rebalance: Some(result.last_rebalance).filter(|last| last.at_ms != 0),
            members: result.members.into_iter().map(|member| streams_member(member, &subtopologies)).collect(),
        })
    }

    /// For the share protocol of KIP-932.
    async fn describe_share_group(&self, coordinator: &Broker, name: &str) -> Result<Group, Error> {
        let request = ShareGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
        let response = self.broker(coordinator).send(&request).await?;
        let result = response.groups.into_iter().next().ok_or(Error::MissingEntry("group"))?;
        check(&format!("group {name}"), result.error_code, result.error_message.as_deref())?;

        let members = result.members.into_iter().map(|member| Member {
            id: member.member_id,
            instance_id: None,
            client_id: member.client_id,
            host: member.client_host,
            partitions: member.assignment.topic_partitions.into_iter().map(|t| (t.topic_name, t.partitions)).collect(),
        });

        let state = result.group_state;
        let assignor = result.assignor_name;
        Ok(Group { is_share: true, state, assignor, last_rebalance: None, members: members.collect() })
    }

    /// All of a group's committed offsets.
    pub async fn committed_offsets(&self, coordinator: &Broker, group: &str) -> Result<Offsets, Error> {
        let fetch = |at| async move { self.broker(&at).connection().await?.fetch_offsets(group).await };
        self.at_coordinator(coordinator, group, fetch).await
    }

    /// As [`Client::committed_offsets`], with leader epochs.
    pub async fn committed_positions(&self, coordinator: &Broker, group: &str) -> Result<Positions, Error> {
        let fetch = |at| async move { self.broker(&at).connection().await?.fetch_positions(group).await };
        self.at_coordinator(coordinator, group, fetch).await
    }
}

fn assigned(assignment: Assignment) -> BTreeMap<String, Vec<i32>> {
    assignment.topic_partitions.into_iter().map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect()
}

fn classic_member(member: DescribedGroupMember, is_consumer: bool) -> Member {
    let assignment = if is_consumer { decode_assignment(member.member_assignment) } else { None };
    Member {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: assignment.unwrap_or_default(),
    }
}

fn streams_member(member: streams::Member, subtopologies: &[streams::Subtopology]) -> Member {
    let mut partitions = BTreeMap::new();
    for tasks in &member.assignment.active_tasks {
        for sub in subtopologies.iter().filter(|sub| sub.subtopology_id == tasks.subtopology_id) {
            let inputs = sub.source_topics.iter().chain(sub.repartition_source_topics.iter().map(|topic| &topic.name));
            partitions.extend(inputs.map(|topic| (topic.clone(), tasks.partitions.clone())));
        }
    }
    let streams::Member { member_id: id, instance_id, client_id, client_host: host, .. } = member;
    Member { id, instance_id, client_id, host, partitions }
}
