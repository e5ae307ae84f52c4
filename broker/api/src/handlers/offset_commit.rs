//! OffsetCommit (`KafkaApis.handleOffsetCommitRequest`).

use futures::future::{Either, ready};
use millrace_groups::types::{CommitPartition, OffsetCommit};
use millrace_metadata::{ErrorCode, TopicId};
use millrace_security::Operation;
use millrace_wire::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use millrace_wire::messages::{OffsetCommitRequest, OffsetCommitResponse};

use crate::offset_commits::Plan;
use crate::{Cx, Response};

/// First version that distinguishes a missing group from an illegal generation.
const GROUP_ID_NOT_FOUND: i16 = 9;
/// First version that names topics by id.
const TOPIC_IDS: i16 = 10;
/// Selects the broker's default retention time.
const DEFAULT_RETENTION: i64 = -1;

/// Applies the commit in arrival order and responds once it is stored.
pub fn handle(
    cx: Cx,
    request: OffsetCommitRequest,
) -> impl Future<Output = Response<OffsetCommitResponse>> + Send + 'static {
    let version = cx.version();
    let groups = match cx.authorize_group(Operation::Read, &request.group_id) {
        Ok(groups) => groups,
        Err(error) => return Either::Left(ready(Response::Send(refuse(&request, version, error)))),
    };
    let image = cx.broker.image();

    let requested = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| CommitPartition {
            index: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition.committed_metadata.clone().unwrap_or_default(),
        });
        (if version >= TOPIC_IDS { image.topic_name(&TopicId(topic.topic_id)) } else { Some(&*topic.name) }, partitions)
    });

    let (plan, topics) = Plan::of(&cx, &image, requested);
    if topics.is_empty() {
        return Either::Left(ready(Response::Send(response(&request, plan.codes(Ok(Vec::new()))))));
    }

    let committed = groups.commit(OffsetCommit {
        group_id: request.group_id.clone(),
        generation: request.generation_id_or_member_epoch,
        member_id: request.member_id.clone(),
        instance_id: request.group_instance_id.clone(),
        retention_ms: (request.retention_time_ms != DEFAULT_RETENTION).then_some(request.retention_time_ms),
        unknown_group_error: if version >= GROUP_ID_NOT_FOUND {
            ErrorCode::GroupIdNotFound
        } else {
            ErrorCode::IllegalGeneration
        },
        topics,
    });

    Either::Right(async move { Response::Send(response(&request, plan.codes(committed.await))) })
}

pub fn refuse(request: &OffsetCommitRequest, _version: i16, error: ErrorCode) -> OffsetCommitResponse {
    response(request, std::iter::repeat(error))
}

/// `codes` are in request order.
fn response(request: &OffsetCommitRequest, mut codes: impl Iterator<Item = ErrorCode>) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes).map(|(partition, code)| {
            OffsetCommitResponsePartition { partition_index: partition.partition_index, error_code: code.code() }
        });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    OffsetCommitResponse { topics: topics.collect(), throttle_time_ms: 0 }
}
