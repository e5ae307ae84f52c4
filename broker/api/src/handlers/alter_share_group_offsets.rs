//! AlterShareGroupOffsets (KIP-932; `GroupCoordinatorService.alterShareGroupOffsets`).

use std::collections::BTreeMap;

use millrace_core::share::group_state;
use millrace_metadata::{ApiError, ErrorCode, Image, TopicId};
use millrace_security::Operation;
use millrace_wire::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition as Asked;
use millrace_wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};
use millrace_wire::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use crate::share_requests::{readable_topic, status};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: AlterShareGroupOffsetsRequest) -> Response<AlterShareGroupOffsetsResponse> {
    Response::Send(response(alter(&cx, &request).await))
}

pub fn refuse(_: &AlterShareGroupOffsetsRequest, _version: i16, error: ErrorCode) -> AlterShareGroupOffsetsResponse {
    response(Err(error.into()))
}

fn response(topics: Result<Vec<Topic>, ApiError>) -> AlterShareGroupOffsetsResponse {
    let (error_code, error_message) = status(&topics);
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        responses: topics.unwrap_or_default(),
    }
}

async fn alter(cx: &Cx, request: &AlterShareGroupOffsetsRequest) -> Result<Vec<Topic>, ApiError> {
    let groups = cx.authorize_share_group(Operation::Read, &request.group_id)?;
    let image = cx.broker.image();
    let topics: Vec<_> =
        request.topics.iter().map(|topic| (topic, readable_topic(cx, &image, &topic.topic_name))).collect();
    let mut offsets = BTreeMap::new();
    for (topic, id) in &topics {
        for asked in &topic.partitions {
            if let Ok(partition) = existing_partition(&image, *id, asked) {
                offsets.insert(partition, asked.start_offset);
            }
        }
    }

    let change = groups.reset_share_offsets(&request.group_id, offsets).await?;
    let failures = group_state::apply(&cx.broker, change).await?;
    let altered = topics.into_iter().map(|(topic, id)| {
        let partitions = topic.partitions.iter().map(|asked| {
            let result = match existing_partition(&image, id, asked).map(|partition| failures.get(&partition)) {
                Ok(None) => Ok(()),
                Ok(Some(failure)) => Err(failure.clone()),
                Err(code) => Err(ApiError::from(code)),
            };
            let (error_code, error_message) = status(&result);
            Partition { partition_index: asked.partition_index, error_code, error_message }
        });
        Topic {
            topic_name: topic.topic_name.clone(),
            topic_id: id.unwrap_or_default().0,
            partitions: partitions.collect(),
        }
    });

    Ok(altered.collect())
}

fn existing_partition(
    image: &Image,
    topic: Result<TopicId, ErrorCode>,
    asked: &Asked,
) -> Result<(TopicId, i32), ErrorCode> {
    let partition = (topic?, asked.partition_index);
    image.partition_by_id(partition).map(|_| partition).ok_or(ErrorCode::UnknownTopicOrPartition)
}
