//! DeleteTopics, by name or id (`ControllerApis.deleteTopics`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::command::{Command, Reply, TopicRef};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::ids::TopicId;
use millrace_metadata::image::Image;
use millrace_security::{Operation, is_protected_topic};
use millrace_wire::messages::delete_topics_response::DeletableTopicResult;
use millrace_wire::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::convert::{message_field, topic_id, topic_name, uuid};
use crate::{NodeCx, Response};

/// First version with TOPIC_DELETION_DISABLED.
const DELETION_DISABLED: i16 = 3;
/// First version that is rejected, rather than only throttled, when it exceeds the mutation quota (KIP-599).
const STRICT_QUOTA: i16 = 5;
/// First version with topic ids.
const TOPIC_IDS: i16 = 6;

pub async fn handle(cx: NodeCx, request: DeleteTopicsRequest) -> Response<DeleteTopicsResponse> {
    if !cx.node().config().current().topics.delete_enable {
        let error = match cx.version() {
            old if old < DELETION_DISABLED => ErrorCode::InvalidRequest,
            _ => ErrorCode::TopicDeletionDisabled,
        };
        return Response::Send(refuse(&request, cx.version(), error));
    }

    let mut results = Vec::new();
    let image = cx.node().image();
    let mut to_delete = resolve(&cx, &image, requested_topics(&request, &mut results), &mut results);
    to_delete.retain(|id, name| {
        let partitions = image.topic_by_id(id).map_or(0, |topic| topic.partitions.len());
        let admitted = cx.try_record_mutations(partitions, STRICT_QUOTA);
        results.extend(admitted.as_ref().err().map(|error| result(Some(name), *id, error)));
        admitted.is_ok()
    });

    if !to_delete.is_empty() {
        delete(&cx, to_delete, request.timeout_ms, &mut results).await;
    }
    Response::Send(DeleteTopicsResponse::default().with_responses(results))
}

/// The names and ids that appear exactly once in the request.
struct RequestedTopics {
    names: BTreeSet<String>,
    ids: BTreeSet<TopicId>,
    /// Ids that appear more than once. They are rejected, as is any name that resolves to one of them.
    duplicates: BTreeSet<TopicId>,
}

fn requested_topics(request: &DeleteTopicsRequest, results: &mut Vec<DeletableTopicResult>) -> RequestedTopics {
    let mut names: BTreeMap<String, usize> = BTreeMap::new();
    let mut ids: BTreeMap<TopicId, usize> = BTreeMap::new();
    for name in &request.topic_names {
        *names.entry(name.to_string()).or_default() += 1;
    }

    for topic in &request.topics {
        let id = topic_id(topic.topic_id);
        match (&topic.name, id.is_zero()) {
            (None, true) => {
                let error = ApiError::new(ErrorCode::InvalidRequest, "Neither topic name nor id were specified.");
                results.push(result(None, id, &error));
            }
            (None, false) => *ids.entry(id).or_default() += 1,
            (Some(name), true) => *names.entry(name.to_string()).or_default() += 1,
            (Some(name), false) => {
                let error =
                    ApiError::new(ErrorCode::InvalidRequest, "You may not specify both topic name and topic id.");
                results.push(result(Some(name), id, &error));
            }
        }
    }

    let mut out = RequestedTopics { names: BTreeSet::new(), ids: BTreeSet::new(), duplicates: BTreeSet::new() };
    for (name, count) in names {
        if count == 1 {
            out.names.insert(name);
        } else {
            let error = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
            results.push(result(Some(&name), TopicId::ZERO, &error));
        }
    }

    for (id, count) in ids {
        if count == 1 {
            out.ids.insert(id);
        } else {
            out.duplicates.insert(id);
            results.push(result(None, id, &ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic id.")));
        }
    }

    out
}

/// Resolves the topics to delete, and adds error results for unknown and unauthorized ones.
fn resolve(
    cx: &NodeCx,
    image: &Image,
    mut requested_topics: RequestedTopics,
    results: &mut Vec<DeletableTopicResult>,
) -> BTreeMap<TopicId, String> {
    let cluster_wide = cx.allows_cluster_wide(Operation::Delete);
    let allows =
        |operation, name: &str| (cluster_wide && !is_protected_topic(name)) || cx.allows_topic(operation, name);
    let denied = ApiError::from(ErrorCode::TopicAuthorizationFailed);
    let mut to_delete = BTreeMap::new();

    for id in requested_topics.ids {
        match image.topic_name(&id) {
            None => results.push(result(None, id, &ErrorCode::UnknownTopicId.into())),
            Some(name) if allows(Operation::Delete, name) => {
                to_delete.insert(id, name.to_owned());
            }
            // Topic ids are not confidential, but names require Describe permission.
            Some(name) if allows(Operation::Describe, name) => results.push(result(Some(name), id, &denied)),
            Some(_) => results.push(result(None, id, &denied)),
        }
    }

    for name in requested_topics.names {
        if !allows(Operation::Describe, &name) {
            results.push(result(Some(&name), TopicId::ZERO, &denied));
            continue;
        }
        let Some(id) = image.topic_id(&name) else {
            let error = ErrorCode::UnknownTopicOrPartition.into();
            results.push(result(Some(&name), TopicId::ZERO, &error));
            continue;
        };

        if !allows(Operation::Delete, &name) {
            results.push(result(Some(&name), TopicId::ZERO, &denied));
        } else if requested_topics.duplicates.contains(&id) || to_delete.contains_key(&id) {
            to_delete.remove(&id);
            requested_topics.duplicates.insert(id);
            let message = "The provided topic name maps to an ID that was already supplied.";
            results.push(result(Some(&name), id, &ApiError::new(ErrorCode::InvalidRequest, message)));
        } else {
            to_delete.insert(id, name);
        }
    }

    to_delete
}

async fn delete(
    cx: &NodeCx,
    to_delete: BTreeMap<TopicId, String>,
    timeout_ms: i32,
    results: &mut Vec<DeletableTopicResult>,
) {
    let topics = to_delete.keys().map(|id| TopicRef::Id(*id)).collect();

    let error = match cx.node().submit_within(Command::DeleteTopics { topics }, timeout_ms).await {
        Ok(Reply::DeleteTopics(replies)) => {
            for reply in replies {
                results.push(match reply {
                    Ok(topic) => result(Some(&topic.name), topic.id, &ApiError::new(ErrorCode::None, "")),
                    Err((TopicRef::Id(id), error)) => result(to_delete.get(&id).map(String::as_str), id, &error),
                    Err((TopicRef::Name(name), error)) => result(Some(&name), TopicId::ZERO, &error),
                });
            }
            return;
        }
        Ok(_) => ErrorCode::UnknownServerError.into(),
        Err(error) => error,
    };

    results.extend(to_delete.iter().map(|(id, name)| result(Some(name), *id, &error)));
}

fn result(name: Option<&str>, id: TopicId, error: &ApiError) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(name.map(topic_name))
        .with_topic_id(uuid(id))
        .with_error_code(error.code.code())
        .with_error_message(message_field(error))
}

pub fn refuse(request: &DeleteTopicsRequest, version: i16, error: ErrorCode) -> DeleteTopicsResponse {
    let error = ApiError::new(error, "");
    let mut response = DeleteTopicsResponse::default();
    if version < TOPIC_IDS {
        response.responses = request.topic_names.iter().map(|name| result(Some(name), TopicId::ZERO, &error)).collect();
    } else {
        let topics = request.topics.iter().map(|topic| (topic.name.as_ref().map(|name| &***name), topic.topic_id));
        response.responses = topics.map(|(name, id)| result(name, topic_id(id), &error)).collect();
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_wire::messages::delete_topics_request::DeleteTopicState;

    fn state(name: Option<&str>, id: u8) -> DeleteTopicState {
        let mut state = DeleteTopicState::default();
        state.name = name.map(topic_name);
        state.topic_id = uuid(TopicId([id; 16]));
        state
    }

    #[test]
    fn names_and_ids_must_be_given_once_and_not_both() {
        let mut request = DeleteTopicsRequest::default();
        request.topics = vec![
            state(Some("a"), 0),
            state(Some("b"), 0),
            state(Some("b"), 0),
            state(None, 1),
            state(None, 2),
            state(None, 2),
            state(None, 0),
            state(Some("c"), 3),
        ];
        let mut results = Vec::new();
        let requested_topics = requested_topics(&request, &mut results);
        assert_eq!(requested_topics.names, BTreeSet::from(["a".to_owned()]));
        assert_eq!(requested_topics.ids, BTreeSet::from([TopicId([1; 16])]));
        assert_eq!(requested_topics.duplicates, BTreeSet::from([TopicId([2; 16])]));
        assert_eq!(results.len(), 4);
        assert!(results.iter().all(|r| r.error_code == ErrorCode::InvalidRequest.code()));
    }
}
