//! DeleteTopics.

use std::sync::Arc;

use millrace_metadata::command::{DeletedTopic, TopicRef};
use millrace_metadata::{ApiError, ErrorCode, Image, Record, TopicImage};

use crate::links::Deletions;
use crate::validation::{distinct, invalid_request};
use crate::{Draft, last_tiered_topic, service_topics};

/// Deletes each valid topic. A topic that is listed twice, by name or id, gets one result, an error
/// (`ControllerApis.deleteTopics`).
pub(crate) fn topics(draft: &mut Draft, requested: &[TopicRef]) -> Vec<Result<DeletedTopic, (TopicRef, ApiError)>> {
    let before = draft.image().clone();
    let mut promoted = Deletions::default();
    let results = distinct(requested, "topic", |topic| key(&before, topic)).into_iter().map(|(topic, unique)| {
        let found = unique.and_then(|()| resolve(&before, topic).ok_or_else(|| unknown(topic)));
        let found = found.and_then(|found| service_topics::check_deletion(&before, found).map(|()| found));
        let found = found.and_then(|found| last_tiered_topic::check(draft.image(), found.id).map(|()| found));
        let found = found.and_then(|found| promoted.add(&before, found).map(|()| found));
        let found = found.map_err(|error| (topic.clone(), error))?;
        draft.push(Record::RemoveTopic { id: found.id });
        Ok(DeletedTopic { name: found.name.to_string(), id: found.id })
    });
    let results = results.collect();

    promoted.store(draft);
    results
}

fn resolve<'a>(image: &'a Image, topic: &TopicRef) -> Option<&'a Arc<TopicImage>> {
    match topic {
        TopicRef::Name(name) => image.topic(name),
        TopicRef::Id(id) => image.topic_by_id(id),
    }
}

/// An unknown topic is keyed by its reference.
fn key(image: &Image, topic: &TopicRef) -> TopicRef {
    match resolve(image, topic) {
        Some(found) => TopicRef::Id(found.id),
        None => topic.clone(),
    }
}

fn unknown(topic: &TopicRef) -> ApiError {
    match topic {
        TopicRef::Name(_) => ErrorCode::UnknownTopicOrPartition.into(),
        TopicRef::Id(id) if id.is_zero() => invalid_request("Neither a topic name nor a topic id was given."),
        TopicRef::Id(_) => ErrorCode::UnknownTopicId.into(),
    }
}
