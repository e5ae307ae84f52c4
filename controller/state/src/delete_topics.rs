//! DeleteTopics.

use std::collections::BTreeSet;

use millrace_metadata::command::{DeletedTopic, TopicRef};
use millrace_metadata::{ApiError, ErrorCode, Record};

use crate::Draft;

/// Deletes each valid topic. A topic that is listed twice, by name or id, gets one result, an error
/// (`ControllerApis.deleteTopics`).
pub(crate) fn topics(draft: &mut Draft, requested: &[TopicRef]) -> Vec<Result<DeletedTopic, (TopicRef, ApiError)>> {
    let mut seen = BTreeSet::new();
    let mut duplicates = BTreeSet::new();
    let resolve = |draft: &Draft, topic: &TopicRef| match topic {
        TopicRef::Name(name) => draft.image().topic(name).cloned(),
        TopicRef::Id(id) => draft.image().topic_by_id(id).cloned(),
    };
    for topic in requested {
        // An unknown topic is keyed by its reference.
        let key = resolve(draft, topic).map_or_else(|| topic.clone(), |t| TopicRef::Id(t.id));
        if !seen.insert(key.clone()) {
            duplicates.insert(key);
        }
    }
    let mut reported = BTreeSet::new();
    let mut results = Vec::with_capacity(requested.len());
    let before = draft.clone();
    for topic in requested {
        let found = resolve(&before, topic);
        let key = found.as_ref().map_or_else(|| topic.clone(), |t| TopicRef::Id(t.id));
        if !reported.insert(key.clone()) {
            continue;
        }
        results.push(match found {
            _ if duplicates.contains(&key) => {
                let text = "The request names this topic more than once.";
                Err((topic.clone(), ApiError::new(ErrorCode::InvalidRequest, text)))
            }
            Some(found) => {
                draft.push(Record::RemoveTopic { id: found.id });
                Ok(DeletedTopic { name: found.name.to_string(), id: found.id })
            }
            None => Err((topic.clone(), unknown(topic))),
        });
    }
    results
}

fn unknown(topic: &TopicRef) -> ApiError {
    match topic {
        TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition.into(),
        TopicRef::Id(id) if id.is_zero() => {
            ApiError::new(ErrorCode::InvalidRequest, "Neither a topic name nor a topic id was given.")
        }
        TopicRef::Id(_) => ErrorCode::UnknownTopicId.into(),
    }
}
