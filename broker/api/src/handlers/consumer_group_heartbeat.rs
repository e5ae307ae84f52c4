//! ConsumerGroupHeartbeat (KIP-848; `KafkaApis.handleConsumerGroupHeartbeat`).

use std::collections::BTreeSet;

use millrace_groups::types::{ConsumerHeartbeat, ConsumerHeartbeatResponse};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::Operation;
use millrace_wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use millrace_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use crate::convert::{owned, specific_message, text, topic_id, uuid};
use crate::{Cx, Response};

/// First version in which the client generates its member id (KIP-1082).
const OWN_MEMBER_ID: i16 = 1;

pub async fn handle(cx: Cx, request: ConsumerGroupHeartbeatRequest) -> Response<ConsumerGroupHeartbeatResponse> {
    let result = match start(&cx, &request) {
        Ok(started) => started.await,
        Err(error) => Err(error),
    };
    Response::Send(result.map_or_else(
        |error| refuse(&request, cx.version(), error.code).with_error_message(specific_message(&error)),
        response,
    ))
}

fn start(
    cx: &Cx,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<impl Future<Output = Result<ConsumerHeartbeatResponse, ApiError>> + use<>, ApiError> {
    let groups = cx.authorize_consumer_group(Operation::Read, &request.group_id)?;
    if !request.subscribed_topic_names.iter().flatten().all(|topic| cx.allows_topic(Operation::Describe, topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    if cx.version() >= OWN_MEMBER_ID && request.member_id.trim().is_empty() {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "MemberId can't be empty."));
    }

    let matcher = |regex: &str, previous: Option<&BTreeSet<String>>, image: &Image| {
        let pattern = millrace_regex::of_topics(regex, previous)?;
        let is_match = |name: &&str| pattern.is_match(name) && cx.is_topic_visible(name);
        Ok(image.topics().map(|topic| &*topic.name).filter(is_match).map(str::to_owned).collect())
    };

    let partitions = request.topic_partitions.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic_id(topic.topic_id), *index)))
            .collect()
    });

    let heartbeat = ConsumerHeartbeat {
        group_id: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        member_epoch: request.member_epoch,
        instance_id: owned(&request.instance_id),
        rack_id: owned(&request.rack_id),
        client_id: cx.header.client_id.clone().unwrap_or_default(),
        client_host: cx.client_host(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: request
            .subscribed_topic_names
            .as_ref()
            .map(|names| names.iter().map(|name| name.to_string()).collect()),
        regex: owned(&request.subscribed_topic_regex),
        assignor: owned(&request.server_assignor),
        owned: partitions,
    };

    Ok(groups.consumer_heartbeat(heartbeat, &matcher))
}

fn response(response: ConsumerHeartbeatResponse) -> ConsumerGroupHeartbeatResponse {
    let assignment = response.assignment.map(|partitions| {
        let partitions = Vec::from_iter(partitions);
        let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|topic| {
            let indexes = topic.iter().map(|(_, index)| *index).collect();
            TopicPartitions::default().with_topic_id(uuid(topic[0].0)).with_partitions(indexes)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });

    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&response.member_id)))
        .with_member_epoch(response.member_epoch)
        .with_heartbeat_interval_ms(response.interval_ms)
        .with_assignment(assignment)
}

pub fn refuse(_: &ConsumerGroupHeartbeatRequest, _version: i16, error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse::default().with_error_code(error.code())
}
