//! DeleteTopics.

use millrace_metadata::command::{DeletedTopic, TopicRef};
use millrace_metadata::{ApiError, ErrorCode, Record};

use crate::Draft;
use crate::links::Deletions;
use crate::validation::{distinct, invalid_request};

/// Deletes each valid topic. A topic that is listed twice, by name or id, gets one result, an error
/// (`ControllerApis.deleteTopics`).
pub(crate) fn topics(draft: &mut Draft, requested: &[TopicRef]) -> Vec<Result<DeletedTopic, (TopicRef, ApiError)>> {
    let before = draft.image().clone();
    let resolve = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => before.topic(name),
        TopicRef::Id(id) => before.topic_by_id(id),
    };

    // An unknown topic is keyed by its reference.
    let key = |topic: &TopicRef| resolve(topic).map_or_else(|| topic.clone(), |found| TopicRef::Id(found.id));
    let mut promoted = Deletions::default();
    let results = distinct(requested, "topic", key).into_iter().map(|(topic, unique)| {
        let found = unique.and_then(|()| resolve(topic).ok_or_else(|| unknown(topic)));
        let found = found.and_then(|found| promoted.add(&before, found).map(|()| found));
        let found = found.map_err(|error| (topic.clone(), error))?;
        draft.push(Record::RemoveTopic { id: found.id });
        Ok(DeletedTopic { name: found.name.to_string(), id: found.id })
    });
    let results = results.collect();

    promoted.store(draft);
    results
}

fn unknown(topic: &TopicRef) -> ApiError {
    match topic {
        TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition.into(),
        TopicRef::Id(id) if id.is_zero() => invalid_request("Neither a topic name nor a topic id was given."),
        TopicRef::Id(_) => ErrorCode::UnknownTopicId.into(),
    }
}
