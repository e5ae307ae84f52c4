//! ConsumerGroupDescribe (KIP-848; `KafkaApis.handleConsumerGroupDescribe`).

use std::collections::BTreeSet;

use millrace_groups::types::{self, ConsumerDescription};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::Operation;
use millrace_wire::extensions::Tagged;
use millrace_wire::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use millrace_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};

use crate::convert::{specific_message, text, topic_name, uuid};
use crate::group_rebalance::group_rebalance;
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: ConsumerGroupDescribeRequest) -> Response<ConsumerGroupDescribeResponse> {
    // A repeated id would multiply the response.
    let mut seen = BTreeSet::new();
    let groups = request.group_ids.iter().filter(|id| seen.insert(*id)).map(|id| match describe(&cx, id) {
        Ok(group) if request.include_authorized_operations => group.with_authorized_operations(cx.group_operations(id)),
        Ok(group) => group,
        Err(error) => failed(id, error.code).with_error_message(specific_message(&error)),
    });
    Response::Send(ConsumerGroupDescribeResponse::default().with_groups(groups.collect()))
}

fn describe(cx: &Cx, id: &GroupId) -> Result<DescribedGroup, ApiError> {
    let group = cx.authorize_consumer_group(Operation::Describe, id)?.describe_consumer_group(id)?;
    let image = cx.broker.image();
    let members: Vec<_> = group.members.into_iter().map(|member| described(member, &image)).collect();
    let mut topics =
        members.iter().flat_map(|m| m.assignment.topic_partitions.iter().chain(&m.target_assignment.topic_partitions));
    if !topics.all(|topic| cx.allows_topic(Operation::Describe, &topic.topic_name)) {
        let why = "The group has topics that this client may not describe.";
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, why));
    }

    let rebalance = group_rebalance(cx, group.last_rebalance);
    Ok(failed(id, ErrorCode::None)
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(text(group.assignor))
        .with_members(members)
        .with_unknown_tagged_fields(rebalance.map(|last| last.tagged()).unwrap_or_default()))
}

fn described(member: ConsumerDescription, image: &Image) -> Member {
    Member::default()
        .with_member_id(member.member_id.into())
        .with_instance_id(member.instance_id.map(Into::into))
        .with_rack_id(member.rack_id.map(Into::into))
        .with_member_epoch(member.epoch)
        .with_client_id(member.client_id.into())
        .with_client_host(member.client_host.into())
        .with_subscribed_topic_names(member.topics.iter().map(|name| topic_name(name)).collect())
        .with_subscribed_topic_regex(Some(member.regex.into()))
        .with_assignment(assignment(member.assignment, image))
        .with_target_assignment(assignment(member.target, image))
        .with_member_type((!member.is_classic).into())
}

/// Leaves out deleted topics.
fn assignment(partitions: types::Assignment, image: &Image) -> Assignment {
    let partitions = Vec::from_iter(partitions);
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).filter_map(|topic| {
        let id = topic[0].0;
        let indexes = topic.iter().map(|(_, index)| *index).collect();
        let name = topic_name(image.topic_name(&id)?);
        Some(TopicPartitions::default().with_topic_id(uuid(id)).with_topic_name(name).with_partitions(indexes))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

fn failed(id: &GroupId, error: ErrorCode) -> DescribedGroup {
    DescribedGroup::default().with_group_id(id.clone()).with_error_code(error.code())
}

pub fn refuse(
    request: &ConsumerGroupDescribeRequest,
    _version: i16,
    error: ErrorCode,
) -> ConsumerGroupDescribeResponse {
    ConsumerGroupDescribeResponse::default().with_groups(request.group_ids.iter().map(|id| failed(id, error)).collect())
}
