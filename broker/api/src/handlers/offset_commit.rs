//! OffsetCommit (`KafkaApis.handleOffsetCommitRequest`).

use futures::future::{Either, ready};
use millrace_groups::types::{CommitPartition, CommitTopic, OffsetCommit, TopicResult};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_security::Operation;
use millrace_wire::kp::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use millrace_wire::kp::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};

use crate::convert::owned;
use crate::{Cx, Response};

/// First version that distinguishes a missing group from an illegal generation.
const GROUP_ID_NOT_FOUND: i16 = 9;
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
    let plan = Plan::of(&cx, &cx.broker.image(), &request);
    let topics = plan.commits(&request);
    if topics.is_empty() {
        return Either::Left(ready(Response::Send(plan.response(Ok(Vec::new())))));
    }
    let committed = groups.commit(OffsetCommit {
        group_id: request.group_id.to_string(),
        generation: request.generation_id_or_member_epoch,
        member_id: request.member_id.to_string(),
        instance_id: owned(&request.group_instance_id),
        retention_ms: (request.retention_time_ms != DEFAULT_RETENTION).then_some(request.retention_time_ms),
        unknown_group_error: if version >= GROUP_ID_NOT_FOUND {
            ErrorCode::GroupIdNotFound
        } else {
            ErrorCode::IllegalGeneration
        },
        topics,
    });
    Either::Right(async move { Response::Send(plan.response(committed.await)) })
}

pub fn refuse(request: &OffsetCommitRequest, _version: i16, error: ErrorCode) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| partition_response(partition.partition_index, error));
        OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// The request's partitions, each with a local error or `None` if the coordinator decides.
struct Plan {
    topics: Vec<PlannedTopic>,
}

struct PlannedTopic {
    name: TopicName,
    id: millrace_metadata::TopicId,
    partitions: Vec<(i32, Option<ErrorCode>)>,
}

impl Plan {
    fn of(cx: &Cx, image: &Image, request: &OffsetCommitRequest) -> Self {
        let topics = request.topics.iter().map(|topic| {
            let allowed = cx.allows_topic(Operation::Read, &topic.name);
            let known = image.topic(&topic.name).filter(|_| allowed);
            let check = |index: i32| match known {
                _ if !allowed => Some(ErrorCode::TopicAuthorizationFailed),
                Some(known) if known.partition(index).is_some() => None,
                Some(_) | None => Some(ErrorCode::UnknownTopicOrPartition),
            };
            let partitions = topic.partitions.iter().map(|p| (p.partition_index, check(p.partition_index)));
            PlannedTopic {
                name: topic.name.clone(),
                id: known.map(|known| known.id).unwrap_or_default(),
                partitions: partitions.collect(),
            }
        });
        Self { topics: topics.collect() }
    }

    /// The offsets to send to the coordinator.
    fn commits(&self, request: &OffsetCommitRequest) -> Vec<CommitTopic> {
        let mut commits = Vec::with_capacity(self.topics.len());
        for (planned, topic) in self.topics.iter().zip(&request.topics) {
            let accepted = planned.partitions.iter().zip(&topic.partitions).filter(|((_, error), _)| error.is_none());
            let partitions: Vec<CommitPartition> = accepted
                .map(|(_, partition)| CommitPartition {
                    index: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: owned(&partition.committed_metadata).unwrap_or_default(),
                })
                .collect();
            if !partitions.is_empty() {
                commits.push(CommitTopic { name: topic.name.to_string(), id: planned.id, partitions });
            }
        }
        commits
    }

    /// Builds the response in request order. The coordinator's results are in the order of [`Plan::commits`].
    fn response(self, committed: Result<Vec<TopicResult>, ErrorCode>) -> OffsetCommitResponse {
        let mut results = match &committed {
            Ok(topics) => topics.iter().flat_map(|topic| &topic.partitions).map(|(_, error)| *error).collect(),
            Err(_) => Vec::new(),
        }
        .into_iter();
        let fallback = committed.err().unwrap_or(ErrorCode::UnknownServerError);
        let topics = self.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|(index, error)| {
                let error = error.or_else(|| results.next()).unwrap_or(fallback);
                partition_response(index, error)
            });
            let partitions = partitions.collect();
            OffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        });
        OffsetCommitResponse::default().with_topics(topics.collect())
    }
}

fn partition_response(index: i32, error: ErrorCode) -> OffsetCommitResponsePartition {
    OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(error.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::topic_name;

    fn plan() -> Plan {
        let topic = |name: &str, partitions: &[(i32, Option<ErrorCode>)]| PlannedTopic {
            name: topic_name(name),
            id: Default::default(),
            partitions: partitions.to_vec(),
        };
        let unknown = Some(ErrorCode::UnknownTopicOrPartition);
        Plan { topics: vec![topic("a", &[(0, None), (9, unknown), (1, None)]), topic("b", &[(0, unknown)])] }
    }

    fn errors(response: &OffsetCommitResponse) -> Vec<i16> {
        response.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).collect()
    }

    #[test]
    fn results_keep_the_order_of_the_request() {
        let partitions = vec![(0, ErrorCode::None), (1, ErrorCode::OffsetMetadataTooLarge)];
        let committed = vec![TopicResult { name: "a".into(), partitions }];
        assert_eq!(errors(&plan().response(Ok(committed))), [0, 3, 12, 3]);
        assert_eq!(errors(&plan().response(Err(ErrorCode::NotCoordinator))), [16, 3, 16, 3]);
    }
}
