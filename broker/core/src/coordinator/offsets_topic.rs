//! Creates `__consumer_offsets` on first use.

use millrace_config::BrokerConfig;
use millrace_metadata::command::{Command, NewTopic, Reply};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::names::CONSUMER_OFFSETS;

use crate::Broker;

/// Creates the topic with Kafka's configs if it is missing, and waits until this broker serves it.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE`, which clients retry.
pub async fn ensure_topic(broker: &Broker) -> Result<(), ErrorCode> {
    if broker.image().topic(CONSUMER_OFFSETS).is_some() {
        return Ok(());
    }
    let image = broker.image();
    let config = broker.config.current();
    let active = image.brokers().filter(|broker| broker.is_active()).count();
    let topic = offsets_topic(&config, active);
    let registered = image.brokers().count();
    if usize::try_from(topic.replication_factor).is_ok_and(|factor| factor > registered) {
        // The controller would reject the command, and clients retry several times a second.
        let factor = topic.replication_factor;
        tracing::debug!(factor, registered, "too few brokers to create __consumer_offsets");
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    let command = Command::CreateTopics { topics: vec![topic], validate_only: false };
    let failure = match broker.submit_and_apply(command).await {
        Ok(Reply::CreateTopics(results)) => results.into_iter().find_map(|result| match result {
            Err((_, error)) if error.code != ErrorCode::TopicAlreadyExists => Some(error),
            Ok(_) | Err(_) => None,
        }),
        Ok(_) => None,
        Err(error) => Some(error),
    };
    match failure {
        None => Ok(()),
        Some(error) => {
            tracing::warn!(%error, "failed to create __consumer_offsets");
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

/// As in Kafka, a cluster waits for `offsets.topic.replication.factor` brokers. Otherwise the first client of a
/// starting cluster would leave the topic with one replica permanently. A node that is the only controller caps the
/// factor at the number of brokers, unless the factor is set explicitly.
fn offsets_topic(config: &BrokerConfig, brokers: usize) -> NewTopic {
    let groups = &config.groups;
    let configured = groups.offsets_replication_factor;
    let possible = i16::try_from(brokers.max(1)).unwrap_or(i16::MAX);
    let sole_controller =
        config.roles.controller && config.quorum_voters.len() <= 1 && config.quorum_bootstrap.len() <= 1;
    let factor =
        if groups.offsets_replication_explicit || !sole_controller { configured } else { configured.min(possible) };
    let mut topic = NewTopic::new(CONSUMER_OFFSETS.to_owned(), groups.offsets_partitions, factor);
    topic.configs = [
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("segment.bytes", groups.offsets_segment_bytes.to_string()),
    ]
    .map(|(key, value)| (key.to_owned(), Some(value)))
    .to_vec();
    topic
}
