//! DescribeShareGroupOffsets (KIP-932, KIP-1226; `GroupCoordinatorService.describeShareGroupOffsets`).

use std::collections::BTreeSet;

use millrace_core::share::group_state::{self, Position};
use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Asked;
use millrace_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use millrace_wire::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};

use crate::share_requests::{by_topic, status};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DescribeShareGroupOffsetsRequest) -> Response<DescribeShareGroupOffsetsResponse> {
    let mut groups = Vec::new();
    let mut described_in_full = BTreeSet::new();
    for asked in
        request.groups.iter().filter(|asked| asked.topics.is_some() || described_in_full.insert(&asked.group_id))
    {
        groups.push(group(asked, describe(&cx, asked).await));
    }
    Response::Send(DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
}

pub fn refuse(
    request: &DescribeShareGroupOffsetsRequest,
    _version: i16,
    error: ErrorCode,
) -> DescribeShareGroupOffsetsResponse {
    let groups = request.groups.iter().map(|asked| group(asked, Err(error.into()))).collect();
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

fn group(asked: &Asked, topics: Result<Vec<Topic>, ApiError>) -> Group {
    let (error_code, error_message) = status(&topics);
    Group { group_id: asked.group_id.clone(), topics: topics.unwrap_or_default(), error_code, error_message }
}

async fn describe(cx: &Cx, asked: &Asked) -> Result<Vec<Topic>, ApiError> {
    let id = &asked.group_id;
    let image = cx.broker.image();
    let groups = cx.authorize_share_group(Operation::Describe, id)?;
    let topics: Vec<(&str, Vec<i32>)> = match &asked.topics {
        Some(topics) => topics.iter().map(|topic| (&*topic.topic_name, topic.partitions.clone())).collect(),
        None => {
            let all =
                by_topic(groups.share_partitions(id).await?.into_iter().map(|partition| (partition, partition.1)));
            let named =
                all.into_iter().filter_map(|(topic, indexes)| Some((image.topic_name(&topic.into())?, indexes)));
            named.filter(|(name, _)| cx.is_topic_visible(name)).collect()
        }
    };

    let lookup = |name| cx.authorize_topic(Operation::Describe, name).map(|_| image.topic_id(name).unwrap_or_default());
    let topics: Vec<_> = topics.into_iter().map(|(name, indexes)| (name, lookup(name), indexes)).collect();
    let named =
        topics.iter().flat_map(|(_, topic, indexes)| indexes.iter().filter_map(|index| Some((topic.ok()?, *index))));
    let existing: BTreeSet<_> = named.filter(|partition| image.partition_by_id(*partition).is_some()).collect();
    let positions = group_state::positions(&cx.broker, id, &Vec::from_iter(existing)).await;
    let described = topics.into_iter().map(|(name, topic, indexes)| {
        let position = |index| positions.get(&(topic?, index)).cloned().transpose();
        let partitions = indexes.into_iter().map(|index| partition(index, position(index))).collect();
        Topic { topic_name: name.to_owned(), topic_id: topic.unwrap_or_default().0, partitions }
    });
    Ok(described.collect())
}

/// As in Kafka, a partition that does not exist has no offset and no error.
fn partition(partition_index: i32, position: Result<Option<Position>, ApiError>) -> Partition {
    let (error_code, error_message) = status(&position);
    let Position { start_offset, leader_epoch, lag } =
        position.ok().flatten().unwrap_or(Position { start_offset: -1, leader_epoch: 0, lag: None });
    Partition { partition_index, start_offset, leader_epoch, lag: lag.unwrap_or(-1), error_code, error_message }
}
