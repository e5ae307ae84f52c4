//! OffsetFetch (`KafkaApis.handleOffsetFetchRequest`). Unlike Kafka's, a coordinator that may have been replaced
//! confirms its leadership before it responds.

use futures::future::join_all;
use millrace_groups::types::{FetchTopic, FetchedOffset, FetchedOffsets, FetchedTopic, OffsetFetch};
use millrace_metadata::{ErrorCode, Image, TopicId};
use millrace_security::Operation;
use millrace_wire::messages::offset_fetch_request::OffsetFetchRequestTopics;
use millrace_wire::messages::offset_fetch_response::*;
use millrace_wire::messages::{OffsetFetchRequest, OffsetFetchResponse};

use crate::{Cx, Response};

/// First version with a group-level error code.
const GROUP_ERROR: i16 = 2;
/// First version with multiple groups.
const GROUPS: i16 = 8;
/// First version that names topics by id.
const TOPIC_IDS: i16 = 10;

/// Looks up all groups in arrival order and responds once the offsets it returns are stored.
pub fn handle(
    cx: Cx,
    request: OffsetFetchRequest,
) -> impl Future<Output = Response<OffsetFetchResponse>> + Send + 'static {
    let version = cx.version();
    let image = cx.broker.image();
    let trusted = cx.broker.has_lease();
    let lookups: Vec<_> = requested(&request, version)
        .into_iter()
        .map(|mut requested| {
            requested.resolve_topics(&image, version);
            let groups = cx.authorize_group(Operation::Describe, &requested.group_id);
            let fetched = groups.map(|groups| groups.fetch(&requested.fetch(&cx), trusted));
            async move {
                let result = match fetched {
                    Ok(fetched) => fetched.await,
                    Err(error) => Err(error),
                };
                (requested, result)
            }
        })
        .collect();

    async move {
        let groups = join_all(lookups).await.into_iter().map(|(requested, result)| match result {
            Ok(offsets) => requested.succeeded(&cx, &image, offsets, request.require_stable),
            Err(error) => requested.failed(librdkafka_workaround(&cx, error), version),
        });
        Response::Send(response(groups.collect(), version))
    }
}

/// On NOT_COORDINATOR, librdkafka finds the new coordinator but does not resend OffsetFetch, so it never consumes the
/// partition (confluentinc/librdkafka#5586). On KAFKA_STORAGE_ERROR it does both.
fn librdkafka_workaround(cx: &Cx, error: ErrorCode) -> ErrorCode {
    match cx.conn.software() {
        Some(software) if error == ErrorCode::NotCoordinator && software.is_librdkafka() => {
            ErrorCode::KafkaStorageError
        }
        _ => error,
    }
}

pub fn refuse(request: &OffsetFetchRequest, version: i16, error: ErrorCode) -> OffsetFetchResponse {
    let groups = requested(request, version).into_iter().map(|requested| requested.failed(error, version));
    response(groups.collect(), version)
}

/// One group of the request, independent of the version.
struct RequestedGroup {
    group_id: String,
    member: Option<(String, i32)>,
    /// `None` selects all topics.
    topics: Option<Vec<OffsetFetchRequestTopics>>,
}

fn requested(request: &OffsetFetchRequest, version: i16) -> Vec<RequestedGroup> {
    if version < GROUPS {
        let topics = request.topics.clone().map(|topics| {
            topics
                .into_iter()
                .map(|topic| OffsetFetchRequestTopics {
                    name: topic.name,
                    partition_indexes: topic.partition_indexes,
                    ..Default::default()
                })
                .collect::<Vec<_>>()
        });
        return vec![RequestedGroup { group_id: request.group_id.clone(), member: None, topics }];
    }

    let groups = request.groups.iter().map(|group| {
        let is_member = group.member_id.is_some() || group.member_epoch >= 0;
        let member = is_member.then(|| (group.member_id.clone().unwrap_or_default(), group.member_epoch));
        RequestedGroup { group_id: group.group_id.clone(), member, topics: group.topics.clone() }
    });
    groups.collect()
}

/// Why the coordinator is not asked about a topic.
fn topic_error(cx: &Cx, name: &str) -> Option<ErrorCode> {
    if name.is_empty() && cx.version() >= TOPIC_IDS {
        return Some(ErrorCode::UnknownTopicId);
    }
    if cx.allows_topic(Operation::Describe, name) { None } else { Some(ErrorCode::TopicAuthorizationFailed) }
}

impl RequestedGroup {
    /// Gives each known topic both its name and its id.
    fn resolve_topics(&mut self, image: &Image, version: i16) {
        for topic in self.topics.iter_mut().flatten() {
            if version >= TOPIC_IDS {
                topic.name = image.topic_name(&TopicId(topic.topic_id)).unwrap_or_default().to_owned();
            } else {
                topic.topic_id = image.topic_id(&topic.name).unwrap_or_default().0;
            }
        }
    }

    /// The coordinator query, restricted to topics that the client may describe.
    fn fetch(&self, cx: &Cx) -> OffsetFetch {
        let topics = self.topics.as_ref().map(|topics| {
            let visible = topics.iter().filter(|topic| cx.is_topic_visible(&topic.name)).map(|topic| FetchTopic {
                name: topic.name.clone(),
                id: TopicId(topic.topic_id),
                partitions: topic.partition_indexes.clone(),
            });
            visible.collect()
        });
        OffsetFetch { group_id: self.group_id.clone(), member: self.member.clone(), topics }
    }

    /// The coordinator's results, followed by errors for the unknown and unauthorized topics.
    fn succeeded(
        self,
        cx: &Cx,
        image: &Image,
        fetched: FetchedOffsets,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let unstable = if require_stable { &fetched.unstable[..] } else { &[] };
        let visible = fetched.topics.into_iter().filter(|topic| topic_error(cx, &topic.name).is_none());
        let found = visible.filter_map(|topic| match image.topic_id(&topic.name) {
            None if cx.version() >= TOPIC_IDS => None,
            id => Some(fetched_topic(topic, id.unwrap_or_default(), unstable)),
        });
        let requested = self.topics.into_iter().flatten();
        let failed = requested.filter_map(|topic| topic_error(cx, &topic.name).map(|error| failed_topic(topic, error)));
        OffsetFetchResponseGroup { group_id: self.group_id, topics: found.chain(failed).collect(), error_code: 0 }
    }

    /// Sets the group-level error, or per-partition errors in versions without one.
    fn failed(self, error: ErrorCode, version: i16) -> OffsetFetchResponseGroup {
        let topics = self.topics.filter(|_| version < GROUP_ERROR).into_iter().flatten();
        let topics = topics.map(|topic| failed_topic(topic, error)).collect();
        OffsetFetchResponseGroup { group_id: self.group_id, topics, error_code: error.code() }
    }
}

/// A partition in `unstable` has an offset in an open transaction, so the client must retry (KIP-447).
fn fetched_topic(topic: FetchedTopic, id: TopicId, unstable: &[(String, i32)]) -> OffsetFetchResponseTopics {
    let partitions =
        topic.partitions.into_iter().map(|offset| fetched_partition(&topic.name, offset, unstable)).collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: id.0, partitions }
}

fn fetched_partition(topic: &str, offset: FetchedOffset, unstable: &[(String, i32)]) -> OffsetFetchResponsePartitions {
    if unstable.binary_search_by(|(name, index)| (name.as_str(), *index).cmp(&(topic, offset.index))).is_ok() {
        return failed_partition(offset.index, ErrorCode::UnstableOffsetCommit);
    }

    OffsetFetchResponsePartitions {
        partition_index: offset.index,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(offset.metadata),
        error_code: 0,
    }
}

fn failed_partition(partition_index: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code: error.code(),
    }
}

fn failed_topic(topic: OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| failed_partition(*index, error)).collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}

fn response(mut groups: Vec<OffsetFetchResponseGroup>, version: i16) -> OffsetFetchResponse {
    let Some(group) = groups.pop_if(|_| version < GROUPS) else {
        return OffsetFetchResponse { groups, ..Default::default() };
    };

    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            metadata: partition.metadata,
            error_code: partition.error_code,
        });
        OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
    });

    OffsetFetchResponse { topics: topics.collect(), error_code: group.error_code, ..Default::default() }
}
