//! Automatic topic creation (`auto.create.topics.enable`).

use millrace_metadata::command::{Command, NewTopic, Reply};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::names::{is_internal, validate_topic_name};
use millrace_metadata::schemas_topic;

use crate::Broker;

/// Creates the topics with the broker's defaults and waits until this broker serves them. Returns the topics that
/// failed, each with its error code. A topic that another request has just created counts as success.
pub async fn create(broker: &Broker, names: Vec<String>) -> Vec<(String, ErrorCode)> {
    let mut errors = Vec::new();
    let mut topics = Vec::new();
    for name in names {
        if validate_topic_name(&name).is_err() {
            errors.push((name, ErrorCode::InvalidTopicException));
        } else if is_internal(&name) || schemas_topic::is_served(&broker.image(), &name) {
            // Coordinators and the schema registry create their topics, with their own configs.
            errors.push((name, ErrorCode::UnknownTopicOrPartition));
        } else {
            topics.push(NewTopic::new(name, -1, -1));
        }
    }

    if topics.is_empty() {
        return errors;
    }

    let requested: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    match broker.submit_once(Command::CreateTopics { topics, validate_only: false }).await {
        Ok(Reply::CreateTopics(results)) => {
            for result in results {
                match result {
                    Ok(_) => {}
                    Err((_, error)) if error.code == ErrorCode::TopicAlreadyExists => {}
                    Err((name, error)) => errors.push((name, error.code)),
                }
            }
        }
        // The controller timed out or is not active. The client retries.
        Ok(_) | Err(_) => errors.extend(requested.into_iter().map(|name| (name, ErrorCode::UnknownTopicOrPartition))),
    }

    errors
}
