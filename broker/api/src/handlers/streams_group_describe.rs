//! StreamsGroupDescribe (KIP-1071, KIP-1331, KIP-1357; `KafkaApis.handleStreamsGroupDescribe`).

use std::collections::BTreeSet;

use millrace_groups::streams::{self, Role, StreamsMemberDescription, Tasks, by_subtopology};
use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::messages::StreamsGroupDescribeRequest;
use millrace_wire::messages::streams_group_describe_response::*;

use crate::convert::{owned, specific_message};
use crate::group_rebalance::group_rebalance;
use crate::{Cx, Response};

/// The status of a topology description. Kafka stores none without a plugin.
const NOT_REQUESTED: i8 = 0;
const NOT_STORED: i8 = 1;

pub async fn handle(cx: Cx, request: StreamsGroupDescribeRequest) -> Response<StreamsGroupDescribeResponse> {
    // A repeated id would multiply the response.
    let mut seen = BTreeSet::new();
    let groups = request.group_ids.iter().filter(|id| seen.insert(*id)).map(|id| match describe(&cx, id) {
        Ok(mut group) => {
            if request.include_authorized_operations {
                group.authorized_operations = cx.group_operations(id);
            }
            group.topology_description_status =
                if request.include_topology_description { NOT_STORED } else { NOT_REQUESTED };
            group
        }
        Err(error) => DescribedGroup { error_message: owned(&specific_message(&error)), ..failed(id, error.code) },
    });
    Response::Send(StreamsGroupDescribeResponse { groups: groups.collect(), throttle_time_ms: 0 })
}

fn describe(cx: &Cx, id: &str) -> Result<DescribedGroup, ApiError> {
    let group = cx.authorize_streams_group(Operation::Describe, id)?.describe_streams_group(id)?;
    if !streams::topics_of(&group.topology).all(|topic| cx.allows_topic(Operation::Describe, topic)) {
        let why = "The group has topics that this client may not describe.";
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, why));
    }

    let subtopologies = Some(group.topology.subtopologies.into_iter().map(subtopology).collect());
    let rebalance = group_rebalance(cx, group.last_rebalance);
    Ok(DescribedGroup {
        group_state: group.state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        topology: Some(Topology { epoch: group.topology.epoch, subtopologies }),
        members: group.members.into_iter().map(member).collect(),
        assignor_name: Some(streams::ASSIGNOR.to_owned()),
        last_rebalance: rebalance.unwrap_or_default(),
        ..failed(id, ErrorCode::None)
    })
}

fn subtopology(sub: streams::Subtopology) -> Subtopology {
    let topic = |streams::TopicInfo { name, partitions, replication_factor, topic_configs }| {
        let configs = topic_configs.into_iter().map(|streams::TopicConfig { key, value }| KeyValue { key, value });
        TopicInfo { name, partitions, replication_factor, topic_configs: configs.collect() }
    };
    Subtopology {
        subtopology_id: sub.subtopology_id,
        source_topics: sub.source_topics,
        repartition_sink_topics: sub.repartition_sink_topics,
        state_changelog_topics: sub.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_source_topics: sub.repartition_source_topics.into_iter().map(topic).collect(),
    }
}

fn member(member: StreamsMemberDescription) -> Member {
    let StreamsMemberDescription { id, epoch, metadata, assignment, target, offsets } = member;
    Member {
        member_id: id,
        member_epoch: epoch,
        instance_id: metadata.instance_id,
        rack_id: metadata.rack_id,
        client_id: metadata.client_id,
        client_host: metadata.client_host,
        topology_epoch: metadata.topology_epoch,
        process_id: metadata.process_id,
        user_endpoint: metadata.user_endpoint.map(|streams::Endpoint { host, port }| Endpoint { host, port }),
        client_tags: metadata.client_tags.into_iter().map(|tag| KeyValue { key: tag.key, value: tag.value }).collect(),
        task_offsets: offsets.positions.into_iter().flatten().map(task_offset).collect(),
        task_end_offsets: offsets.ends.into_iter().flatten().map(task_offset).collect(),
        assignment: described(&assignment),
        target_assignment: described(&target),
        ..Member::default()
    }
}

fn task_offset(streams::TaskOffset { subtopology, partition, offset }: streams::TaskOffset) -> TaskOffset {
    TaskOffset { subtopology_id: subtopology, partition, offset }
}

fn described(tasks: &Tasks) -> Assignment {
    let ids =
        |role| by_subtopology(role, tasks).map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions });
    Assignment {
        active_tasks: ids(Role::Active).collect(),
        standby_tasks: ids(Role::Standby).collect(),
        warmup_tasks: Vec::new(),
    }
}

fn failed(id: &str, error: ErrorCode) -> DescribedGroup {
    DescribedGroup { group_id: id.to_owned(), error_code: error.code(), ..DescribedGroup::default() }
}

pub fn refuse(request: &StreamsGroupDescribeRequest, _version: i16, error: ErrorCode) -> StreamsGroupDescribeResponse {
    let groups = request.group_ids.iter().map(|id| failed(id, error)).collect();
    StreamsGroupDescribeResponse { groups, throttle_time_ms: 0 }
}
