//! Creates the topics of `KAFKA_CREATE_TOPICS`.

use std::time::Duration;

use millrace_core::Broker;
use millrace_metadata::command::NewTopic;
use millrace_metadata::{Command, ErrorCode, Reply};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Ten minutes, for other brokers to join.
const MAX_ATTEMPTS: usize = 600;

/// Makes one attempt. Returns the topics that are still missing, each with the reason.
pub async fn create(broker: &Broker, mut topics: Vec<NewTopic>) -> Vec<(NewTopic, String)> {
    topics.retain(|topic| broker.image().topic(&topic.name).is_none());
    let mut missing = Vec::new();
    for topic in topics {
        let command = Command::CreateTopics { topics: vec![topic.clone()], validate_only: false };
        let failure = match broker.submit_and_apply(command).await {
            Ok(Reply::CreateTopics(results)) => results.into_iter().find_map(Result::err).map(|(_, error)| error),
            Ok(_) => None,
            Err(error) => Some(error),
        };
        let failure = failure.filter(|error| error.code != ErrorCode::TopicAlreadyExists);
        missing.extend(failure.map(|error| (topic, error.message)));
    }

    missing
}

/// Keeps trying the topics that [`create`] returned.
pub async fn retry(broker: &Broker, mut missing: Vec<(NewTopic, String)>) {
    for (topic, why) in &missing {
        tracing::warn!(why, "failed to create topic {} of KAFKA_CREATE_TOPICS; retrying", topic.name);
    }

    for _ in 1..MAX_ATTEMPTS {
        if missing.is_empty() {
            return;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        missing = create(broker, missing.into_iter().map(|(topic, _)| topic).collect()).await;
    }

    for (topic, why) in missing {
        tracing::error!(why, "gave up creating topic {} of KAFKA_CREATE_TOPICS", topic.name);
    }
}
