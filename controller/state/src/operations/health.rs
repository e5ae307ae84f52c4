//! Checks whether the cluster can tolerate a broker restart or a replica move.

use millrace_metadata::operation::{IgnoredBrokers, Operation};
use millrace_metadata::{Image, NodeId, PartitionImage, TopicImage};

use crate::Defaults;
use crate::draft::{indexed, min_isr};

/// Returns why an operation must wait, or `None` if the cluster is healthy: every registered broker is active, and
/// every partition has a leader and all replicas in sync, except those being added. Brokers in `ignored` are exempt.
pub fn health_problem(image: &Image, ignored: &IgnoredBrokers, defaults: &Defaults) -> Option<String> {
    if let Some(broker) = image.brokers().find(|broker| !broker.is_active() && !ignored.contains(broker.id)) {
        let id = broker.id;
        return Some(format!("broker {id} is not active; start it, or drain and remove it if it is permanently lost"));
    }
    indexed(image.topics()).find_map(|(topic, index, partition)| {
        partition_problem(image, topic, partition, ignored, defaults).map(|why| format!("{}-{index} {why}", topic.name))
    })
}

/// Describes a broker that is down or in maintenance mode. An automatic rebalance waits for it.
pub fn unavailable_broker(image: &Image) -> Option<String> {
    if let Some(id) = image.brokers_in_maintenance().first() {
        return Some(format!("broker {id} is in maintenance mode"));
    }
    image.brokers().find(|broker| !broker.is_active()).map(|broker| format!("broker {} is not active", broker.id))
}

/// Why the cluster is not ready for the operation's next step.
pub fn wait_reason(image: &Image, operation: &Operation, defaults: &Defaults) -> Option<String> {
    let unavailable = operation.is_automatic().then(|| unavailable_broker(image)).flatten();
    unavailable.or_else(|| health_problem(image, &operation.kind.ignored_brokers(image), defaults))
}

pub(super) fn must_wait(image: &Image, operation: &Operation, defaults: &Defaults) -> bool {
    operation.paused || wait_reason(image, operation, defaults).is_some()
}

fn partition_problem(
    image: &Image,
    topic: &TopicImage,
    partition: &PartitionImage,
    ignored: &IgnoredBrokers,
    defaults: &Defaults,
) -> Option<String> {
    let is_ignored = |r: &NodeId| ignored.contains(*r);
    if matches!(ignored, IgnoredBrokers::AllExcept(_)) && partition.replicas.iter().all(is_ignored) {
        return None;
    }
    if !partition.has_leader() {
        return Some("has no leader".to_owned());
    }

    let missing = |r: &&NodeId| !partition.isr.contains(r) && !partition.adding.contains(r) && !is_ignored(r);
    if let Some(replica) = partition.replicas.iter().find(missing) {
        return Some(format!("is not in sync on broker {replica}"));
    }
    if partition.replicas.iter().any(is_ignored) {
        return None;
    }

    let min = min_isr(image, topic, partition, defaults);
    (partition.isr.len() < min).then(|| format!("has fewer than {min} replicas in sync"))
}
