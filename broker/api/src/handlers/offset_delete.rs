//! OffsetDelete (KIP-496; `KafkaApis.handleOffsetDeleteRequest`).

use futures::future::{Either, ready};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_security::Operation;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use millrace_wire::messages::{OffsetDeleteRequest, OffsetDeleteResponse, TopicName};

use crate::{Cx, Response};

/// Deletes in arrival order and responds once the deletion is committed.
pub fn handle(
    cx: Cx,
    request: OffsetDeleteRequest,
) -> impl Future<Output = Response<OffsetDeleteResponse>> + Send + 'static {
    let groups = match cx.authorize_group(Operation::Delete, &request.group_id) {
        Ok(groups) => groups,
        Err(error) => return Either::Left(ready(Response::Send(refuse(&request, cx.version(), error)))),
    };
    let (mut topics, deletions) = split(&cx, &cx.broker.image(), &request);
    let deleted = groups.delete_offsets(&request.group_id, deletions);

    Either::Right(async move {
        Response::Send(match deleted.await {
            Ok(results) => {
                for result in results {
                    let name = TopicName(StrBytes::from_string(result.name));
                    for (index, error) in result.partitions {
                        add(&mut topics, &name, index, error);
                    }
                }
                OffsetDeleteResponse::default().with_topics(topics)
            }
            Err(error) => OffsetDeleteResponse::default().with_error_code(error.code()),
        })
    })
}

pub fn refuse(_request: &OffsetDeleteRequest, _version: i16, error: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse::default().with_error_code(error.code())
}

type Deletions = Vec<(String, Vec<i32>)>;

/// Splits the request into error results and the offsets to delete.
fn split(cx: &Cx, image: &Image, request: &OffsetDeleteRequest) -> (Vec<OffsetDeleteResponseTopic>, Deletions) {
    let mut rejected = Vec::new();
    let mut deletions = Vec::new();
    for topic in &request.topics {
        let allowed = cx.allows_topic(Operation::Read, &topic.name);
        let known = image.topic(&topic.name);
        let mut indexes = Vec::new();
        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            if !allowed {
                add(&mut rejected, &topic.name, index, ErrorCode::TopicAuthorizationFailed);
            } else if known.and_then(|known| known.partition(index)).is_none() {
                add(&mut rejected, &topic.name, index, ErrorCode::UnknownTopicOrPartition);
            } else {
                indexes.push(index);
            }
        }

        if !indexes.is_empty() {
            deletions.push((topic.name.to_string(), indexes));
        }
    }

    (rejected, deletions)
}

/// Adds a partition result to its topic. Searches backwards, because the topic is usually among the last.
fn add(topics: &mut Vec<OffsetDeleteResponseTopic>, name: &TopicName, index: i32, error: ErrorCode) {
    let partition = OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(error.code());
    match topics.iter_mut().rev().find(|topic| topic.name == *name) {
        Some(topic) => topic.partitions.push(partition),
        None => {
            let topic = OffsetDeleteResponseTopic::default().with_name(name.clone()).with_partitions(vec![partition]);
            topics.push(topic);
        }
    }
}
