//! ShareGroupDescribe (KIP-932; `KafkaApis.handleShareGroupDescribe`).

use millrace_groups::share_types::{ShareMemberDescription, ShareSubscription};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::Operation;
use millrace_wire::messages::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use millrace_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::share_requests::{brief_status, by_topic};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: ShareGroupDescribeRequest) -> Response<ShareGroupDescribeResponse> {
    let mut groups = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for id in request.group_ids.iter().filter(|id| seen.insert(*id)) {
        groups.push(match describe(&cx, id).await {
            Ok(group) if request.include_authorized_operations => {
                DescribedGroup { authorized_operations: cx.group_operations(id), ..group }
            }
            Ok(group) => group,
            Err(error) if error.code == ErrorCode::UnsupportedVersion => failed(id, error.code.into()),
            Err(error) => failed(id, error),
        });
    }

    Response::Send(ShareGroupDescribeResponse { groups, ..Default::default() })
}

pub fn refuse(request: &ShareGroupDescribeRequest, _version: i16, error: ErrorCode) -> ShareGroupDescribeResponse {
    let groups = request.group_ids.iter().map(|id| failed(id, error.into())).collect();
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

fn failed(id: &str, error: ApiError) -> DescribedGroup {
    let (error_code, error_message) = brief_status::<()>(&Err(error));
    DescribedGroup { group_id: id.to_owned(), error_code, error_message, ..Default::default() }
}

async fn describe(cx: &Cx, id: &str) -> Result<DescribedGroup, ApiError> {
    let group = cx.authorize_share_group(Operation::Describe, id)?.describe_share_group(id).await?;
    let image = cx.broker.image();
    let members: Vec<_> = group.members.into_iter().map(|member| described(member, &image)).collect();
    let mut topics = members.iter().flat_map(|member| &member.assignment.topic_partitions);
    if !topics.all(|topic| cx.allows_topic(Operation::Describe, &topic.topic_name)) {
        let why = "The group has topics that this client may not describe.";
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, why));
    }

    Ok(DescribedGroup {
        group_id: id.to_owned(),
        group_state: group.state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: "simple".to_owned(),
        members,
        ..Default::default()
    })
}

/// Leaves out deleted topics.
fn described(member: ShareMemberDescription, image: &Image) -> Member {
    let ShareSubscription { rack_id, client_id, client_host, topics: names } = member.subscription;
    let topics = by_topic(member.assignment.into_iter().map(|partition| (partition, partition.1))).into_iter();
    let topics = topics.filter_map(|(topic_id, partitions)| {
        Some(TopicPartitions { topic_id, topic_name: image.topic_name(&topic_id.into())?.to_owned(), partitions })
    });

    Member {
        member_id: member.member_id,
        rack_id,
        member_epoch: member.epoch,
        client_id,
        client_host,
        subscribed_topic_names: names.into_iter().collect(),
        assignment: Assignment { topic_partitions: topics.collect() },
    }
}
