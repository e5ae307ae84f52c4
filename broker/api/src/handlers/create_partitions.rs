//! CreatePartitions (`ControllerApis.createPartitions`, `ReplicationControlManager.createPartitions`).

use std::collections::HashSet;

use millrace_metadata::command::{Command, NewPartitions, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::messages::create_partitions_request::CreatePartitionsTopic;
use millrace_wire::messages::create_partitions_response::CreatePartitionsTopicResult;
use millrace_wire::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::convert::{specific_message, topic_name};
use crate::{NodeCx, Response};

/// First version that is rejected, rather than only throttled, when it exceeds the mutation quota (KIP-599).
const STRICT_QUOTA: i16 = 3;

pub async fn handle(cx: NodeCx, request: CreatePartitionsRequest) -> Response<CreatePartitionsResponse> {
    let (mut results, mut accepted) = validate(&cx, &request);
    accepted.retain(|topic| match cx.try_record_mutations(added_partitions(&cx, topic), STRICT_QUOTA) {
        Ok(()) => true,
        Err(error) => {
            results.push(result(&topic.name, &error));
            false
        }
    });

    if !accepted.is_empty() {
        let names: Vec<String> = accepted.iter().map(|topic| topic.name.clone()).collect();
        let command = Command::CreatePartitions { topics: accepted, validate_only: request.validate_only };
        let success = ApiError::new(ErrorCode::None, "");
        let fail_all = |error: ApiError| names.iter().map(|name| result(name, &error)).collect::<Vec<_>>();

        results.extend(match cx.node().submit_within(command, request.timeout_ms).await {
            Ok(Reply::CreatePartitions(replies)) => replies
                .into_iter()
                .map(|reply| match reply {
                    Ok(name) => result(&name, &success),
                    Err((name, error)) => result(&name, &error),
                })
                .collect(),
            Ok(_) => fail_all(ErrorCode::UnknownServerError.into()),
            Err(error) => fail_all(error),
        });
    }

    Response::Send(CreatePartitionsResponse::default().with_results(results))
}

fn validate(cx: &NodeCx, request: &CreatePartitionsRequest) -> (Vec<CreatePartitionsTopicResult>, Vec<NewPartitions>) {
    let mut seen = HashSet::new();
    let duplicates: HashSet<&str> =
        request.topics.iter().map(|topic| &**topic.name).filter(|name| !seen.insert(*name)).collect();
    let duplicate = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    let denied = ApiError::new(ErrorCode::TopicAuthorizationFailed, "");
    let mut results: Vec<_> = duplicates.iter().map(|name| result(name, &duplicate)).collect();
    let mut accepted = Vec::new();

    for topic in request.topics.iter().filter(|topic| !duplicates.contains(&**topic.name)) {
        if cx.allows_topic(Operation::Alter, &topic.name) {
            accepted.push(to_command(topic));
        } else {
            results.push(result(&topic.name, &denied));
        }
    }
    (results, accepted)
}

/// The number of partitions to add; 0 if the controller will reject the request.
fn added_partitions(cx: &NodeCx, topic: &NewPartitions) -> usize {
    let existing = cx.node().image().topic(&topic.name).map(|known| known.partitions.len());
    usize::try_from(topic.count).unwrap_or(0).saturating_sub(existing.unwrap_or(usize::MAX))
}

fn to_command(topic: &CreatePartitionsTopic) -> NewPartitions {
    let assignments = topic
        .assignments
        .as_ref()
        .map(|assignments| assignments.iter().map(|a| a.broker_ids.iter().map(|id| id.0).collect()).collect());
    NewPartitions { name: topic.name.to_string(), count: topic.count, assignments }
}

fn result(name: &str, error: &ApiError) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(error.code.code())
        .with_error_message(specific_message(error))
}

pub fn refuse(request: &CreatePartitionsRequest, _version: i16, error: ErrorCode) -> CreatePartitionsResponse {
    let error = ApiError::new(error, "");
    CreatePartitionsResponse::default()
        .with_results(request.topics.iter().map(|topic| result(&topic.name, &error)).collect())
}
