//! StreamsGroupHeartbeat (KIP-1071; `KafkaApis.handleStreamsGroupHeartbeat`).

use millrace_groups::streams::{self, Role, Status, StreamsHeartbeat, StreamsHeartbeatResponse, by_subtopology};
use millrace_metadata::command::{Command, NewTopic, Reply};
use millrace_metadata::names::{is_internal, validate_topic_name};
use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::{Operation, is_protected_topic};
use millrace_wire::messages::streams_group_heartbeat_request as sent;
use millrace_wire::messages::streams_group_heartbeat_response::{self as reply, EndpointToPartitions, TopicPartition};
use millrace_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::convert::{owned, specific_message};
use crate::{Cx, Response};

/// How long a heartbeat waits for the internal topics. The next one tries again.
const CREATE_TIMEOUT_MS: i32 = 2_000;
/// Sorting tasks compares their ids. Kafka Streams uses numbers.
const MAX_SUBTOPOLOGY_ID_BYTES: usize = 255;
/// First version whose clients know MISSING_CLIENT_TAGS (KAFKA-20744).
const CLIENT_TAGS: i16 = 1;

pub async fn handle(cx: Cx, request: StreamsGroupHeartbeatRequest) -> Response<StreamsGroupHeartbeatResponse> {
    let member_id = request.member_id.clone();
    Response::Send(match heartbeat(&cx, request).await {
        Ok(result) => response(member_id, result),
        Err(error) => {
            StreamsGroupHeartbeatResponse { error_message: owned(&specific_message(&error)), ..failed(error.code) }
        }
    })
}

async fn heartbeat(cx: &Cx, request: StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeatResponse, ApiError> {
    let groups = cx.authorize_streams_group(Operation::Read, &request.group_id)?;
    let heartbeat = translate(cx, request)?;
    for topic in heartbeat.topology.iter().flat_map(streams::topics_of) {
        validate_topic_name(topic).map_err(|error| ApiError::new(ErrorCode::StreamsInvalidTopology, error.message))?;
        if is_internal(topic) {
            return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, format!("A topology may not use {topic}.")));
        } else if !cx.allows_topic(Operation::Describe, topic) {
            return Err(ErrorCode::TopicAuthorizationFailed.into());
        }
    }

    let mut result = groups.streams_heartbeat(heartbeat).await?;
    result.statuses.retain(|(status, _)| *status != Status::MissingClientTags || cx.version() >= CLIENT_TAGS);
    if !result.missing_topics.is_empty()
        && let Err(error) = create(cx, std::mem::take(&mut result.missing_topics)).await
    {
        let missing = result.statuses.iter_mut().filter(|(status, _)| *status == Status::MissingInternalTopics);
        for (_, detail) in missing {
            *detail += &format!("; Creation failed: {}", error.message);
        }
    }

    Ok(result)
}

/// Creates internal topics under the ACLs and the quota of the member. Returns the first failure.
async fn create(cx: &Cx, topics: Vec<NewTopic>) -> Result<(), ApiError> {
    let cluster_wide = cx.allows_cluster_wide(Operation::Create);
    for NewTopic { name, configs, partitions, .. } in &topics {
        if (!cluster_wide || is_protected_topic(name)) && !cx.allows_topic(Operation::Create, name) {
            return Err(ApiError::new(
                ErrorCode::TopicAuthorizationFailed,
                format!("Unauthorized to CREATE on topic {name}."),
            ));
        }
        let mut configs = configs.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let checked = configs.try_for_each(|(key, value)| cx.broker.config.check_topic(key, value));
        let checked = checked.and_then(|()| cx.try_record_mutations(partitions.unsigned_abs() as usize, 0));
        checked.map_err(|error| ApiError::new(error.code, format!("{name} ({error})")))?;
    }

    let command = Command::CreateTopics { topics, validate_only: false };
    let reply = cx.broker.submit_within(command, CREATE_TIMEOUT_MS).await;
    let reply = reply.map_err(|error| ApiError::new(error.code, error.to_string()))?;
    let Reply::CreateTopics(results) = reply else { return Ok(()) };

    let failure = results.into_iter().filter_map(Result::err).find(|(_, e)| e.code != ErrorCode::TopicAlreadyExists);
    failure.map_or(Ok(()), |(name, error)| Err(ApiError::new(error.code, format!("{name} ({error})"))))
}

fn translate(cx: &Cx, request: StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeat, ApiError> {
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let owned_ids = lists.iter().copied().flatten().flatten().map(|ids| &ids.subtopology_id);
    let mut ids = subtopologies.clone().map(|sub| &sub.subtopology_id).chain(owned_ids);

    let why = match () {
        () if ids.any(|id| id.len() > MAX_SUBTOPOLOGY_ID_BYTES) => Some("A subtopology id exceeds 255 bytes."),
        () if request.warmup_tasks.iter().any(|tasks| !tasks.is_empty()) => Some("Warm-up tasks are not supported."),
        () if subtopologies.any(|sub| !sub.source_topic_regex.is_empty()) => {
            Some("Streams groups do not support source patterns. Name the topics, or set group.protocol=classic.")
        }
        () if lists.iter().any(|list| list.is_some() != lists[0].is_some()) => {
            Some("Either all task lists are null, or none.")
        }
        () => None,
    };

    why.map_or(Ok(()), |why| Err(ApiError::new(ErrorCode::InvalidRequest, why)))?;
    let tasks = |role, ids: Vec<sent::TaskIds>| {
        ids.into_iter().flat_map(move |ids| streams::tasks_of(role, &ids.subtopology_id, &ids.partitions))
    };
    let owned = request.active_tasks.zip(request.standby_tasks);

    Ok(StreamsHeartbeat {
        group_id: request.group_id,
        member_id: request.member_id,
        member_epoch: request.member_epoch,
        instance_id: request.instance_id,
        endpoints_epoch: request.endpoint_information_epoch,
        client_id: cx.header.client_id.clone().unwrap_or_default(),
        client_host: cx.client_host(),
        rack_id: request.rack_id,
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topology: request.topology.map(|sent::Topology { epoch, subtopologies }| streams::Topology {
            epoch,
            subtopologies: subtopologies.into_iter().map(subtopology).collect(),
        }),
        owned: owned
            .map(|(active, standby)| tasks(Role::Active, active).chain(tasks(Role::Standby, standby)).collect()),
        offsets: streams::ReportedOffsets {
            positions: request.task_offsets.map(task_offsets),
            ends: request.task_end_offsets.map(task_offsets),
        },
        process_id: request.process_id,
        endpoint: request.user_endpoint.map(|sent::Endpoint { host, port }| streams::Endpoint { host, port }),
        tags: (request.client_tags).map(|tags| {
            tags.into_iter().map(|sent::KeyValue { key, value }| streams::KeyValue { key, value }).collect()
        }),
        shutdown: request.shutdown_application,
    })
}

fn task_offsets(list: Vec<sent::TaskOffset>) -> Vec<streams::TaskOffset> {
    let translate = |sent::TaskOffset { subtopology_id, partition, offset }| streams::TaskOffset {
        subtopology: subtopology_id,
        partition,
        offset,
    };
    list.into_iter().map(translate).collect()
}

fn subtopology(sub: sent::Subtopology) -> streams::Subtopology {
    let topic = |sent::TopicInfo { name, partitions, replication_factor, topic_configs }| {
        let configs =
            topic_configs.into_iter().map(|sent::KeyValue { key, value }| streams::TopicConfig { key, value });
        streams::TopicInfo { name, partitions, replication_factor, topic_configs: configs.collect() }
    };
    let group = |sent::CopartitionGroup { source_topics, source_topic_regex, repartition_source_topics }| {
        streams::CopartitionGroup { source_topics, source_topic_regex, repartition_source_topics }
    };

    streams::Subtopology {
        subtopology_id: sub.subtopology_id,
        source_topics: sub.source_topics,
        source_topic_regex: sub.source_topic_regex,
        state_changelog_topics: sub.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_sink_topics: sub.repartition_sink_topics,
        repartition_source_topics: sub.repartition_source_topics.into_iter().map(topic).collect(),
        copartition_groups: sub.copartition_groups.into_iter().map(group).collect(),
    }
}

fn response(member_id: String, result: StreamsHeartbeatResponse) -> StreamsGroupHeartbeatResponse {
    let ids = |(subtopology_id, partitions)| reply::TaskIds { subtopology_id, partitions };
    let tasks = |role| result.assignment.as_ref().map(|tasks| by_subtopology(role, tasks).map(ids).collect());
    let topics =
        |topics: Vec<_>| topics.into_iter().map(|(topic, partitions)| TopicPartition { topic, partitions }).collect();
    let endpoint = |streams::EndpointPartitions { endpoint, active, standby }| EndpointToPartitions {
        user_endpoint: reply::Endpoint { host: endpoint.host, port: endpoint.port },
        active_partitions: topics(active),
        standby_partitions: topics(standby),
    };
    let status = |(status, status_detail)| reply::Status { status_code: status as i8, status_detail };

    StreamsGroupHeartbeatResponse {
        member_id,
        member_epoch: result.member_epoch,
        heartbeat_interval_ms: result.interval_ms,
        task_offset_interval_ms: result.task_offset_interval_ms,
        acceptable_recovery_lag: result.acceptable_recovery_lag.unwrap_or(-1),
        active_tasks: tasks(Role::Active),
        standby_tasks: tasks(Role::Standby),
        warmup_tasks: result.assignment.is_some().then(Vec::new),
        status: Some(result.statuses.into_iter().map(status).collect()),
        endpoint_information_epoch: result.endpoints_epoch,
        partitions_by_user_endpoint: result.endpoints.map(|endpoints| endpoints.into_iter().map(endpoint).collect()),
        ..Default::default()
    }
}

fn failed(error: ErrorCode) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse { error_code: error.code(), status: Some(Vec::new()), ..Default::default() }
}

pub fn refuse(_: &StreamsGroupHeartbeatRequest, _version: i16, error: ErrorCode) -> StreamsGroupHeartbeatResponse {
    failed(error)
}
