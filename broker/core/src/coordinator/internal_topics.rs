//! Creates the coordinators' topics on first use.

use millrace_config::BrokerConfig;
use millrace_metadata::command::{Command, NewTopic, Reply};
use millrace_metadata::error::ErrorCode;
use millrace_metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};

use crate::Broker;

/// Creates an internal topic with Kafka's configs if it is missing, and waits until this broker serves it.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE`, which clients retry.
pub async fn ensure(broker: &Broker, name: &str) -> Result<(), ErrorCode> {
    let image = broker.image();
    if image.topic(name).is_some() {
        return Ok(());
    }

    let active = image.brokers().filter(|broker| broker.is_active()).count();
    let topic = new_topic(name, &broker.config.current(), active);
    let registered = image.brokers().count();
    if usize::try_from(topic.replication_factor).is_ok_and(|factor| factor > registered) {
        // The controller would reject the command, and clients retry several times a second.
        let factor = topic.replication_factor;
        tracing::debug!(factor, registered, "too few brokers to create {name}");
        return Err(ErrorCode::CoordinatorNotAvailable);
    }

    let command = Command::CreateTopics { topics: vec![topic], validate_only: false };
    let failure = match broker.submit_once(command).await {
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
            tracing::warn!(%error, "failed to create {name}");
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

/// As in Kafka, a cluster waits for as many brokers as the replication factor. Otherwise the first client of a
/// starting cluster would leave the topic with one replica permanently. A node that is the only controller caps the
/// factor at the number of brokers, unless the factor is set explicitly.
fn new_topic(name: &str, config: &BrokerConfig, brokers: usize) -> NewTopic {
    let groups = &config.groups;
    let txns = &config.transactions;
    let share = &config.share;
    let (partitions, configured, is_explicit, segment_bytes) = match name {
        TRANSACTION_STATE => {
            (txns.log_partitions, txns.log_replication_factor, txns.log_replication_explicit, txns.log_segment_bytes)
        }
        SHARE_GROUP_STATE => (
            share.topic_partitions,
            share.topic_replication_factor,
            share.topic_replication_explicit,
            share.topic_segment_bytes,
        ),
        _ => (
            groups.offsets_partitions,
            groups.offsets_replication_factor,
            groups.offsets_replication_explicit,
            groups.offsets_segment_bytes,
        ),
    };

    let possible = i16::try_from(brokers.max(1)).unwrap_or(i16::MAX);
    let sole_controller =
        config.roles.controller && config.quorum_voters.len() <= 1 && config.quorum_bootstrap.len() <= 1;
    let may_cap = sole_controller || (name == SHARE_GROUP_STATE && share.is_state_optional);
    let factor = if is_explicit || !may_cap { configured } else { configured.min(possible) };
    let mut topic = NewTopic::new(name.to_owned(), partitions, factor);
    set_config(&mut topic, "cleanup.policy", &"compact");
    set_config(&mut topic, "compression.type", &if name == TRANSACTION_STATE { "uncompressed" } else { "producer" });
    set_config(&mut topic, "segment.bytes", &segment_bytes);
    if name != CONSUMER_OFFSETS {
        let min_isr = if name == TRANSACTION_STATE { txns.log_min_isr } else { share.topic_min_isr };
        set_config(&mut topic, "min.insync.replicas", &min_isr.min(factor.into()));
        set_config(&mut topic, "unclean.leader.election.enable", &false);
    }
    topic
}

fn set_config(topic: &mut NewTopic, key: &str, value: &dyn ToString) {
    topic.configs.push((key.to_owned(), Some(value.to_string())));
}

#[doc(hidden)]
pub use crate::compat::in_internal_topics::*;
