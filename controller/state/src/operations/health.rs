//! Checks whether the cluster can tolerate a broker restart or a replica move.

use millrace_metadata::operation::{IgnoredBrokers, Operation, OperationKind, OperationState, Placement};
use millrace_metadata::{Image, NodeId, PartitionImage, TopicImage};

use crate::draft::{indexed, min_isr};
use crate::{Defaults, Draft};

/// The partitions that a reason names.
const NAMES_MAX: usize = 10;

/// Returns why an operation must wait, or `None` if the cluster is healthy: every registered broker is active, and
/// every partition has a leader and all replicas in sync, except those being added. Brokers in `ignored` are exempt.
pub fn health_problem(image: &Image, ignored: &IgnoredBrokers, defaults: &Defaults) -> Option<String> {
    let is_ignored = |id: &NodeId| ignored.contains(*id);
    if let Some(why) = inactive_broker(image, is_ignored) {
        return Some(why);
    }

    indexed(image.topics()).find_map(|(topic, index, partition)| {
        if matches!(ignored, IgnoredBrokers::AllExcept(_)) && partition.replicas.iter().all(is_ignored) {
            return None;
        }
        let why = partition_problem(image, topic, partition, is_ignored, defaults)?;
        Some(format!("{}-{index} {why}", topic.name))
    })
}

fn inactive_broker(image: &Image, is_ignored: impl Fn(&NodeId) -> bool) -> Option<String> {
    let id = image.brokers().find(|broker| !broker.is_active() && !is_ignored(&broker.id))?.id;
    Some(format!("broker {id} is not active; start it, or drain and remove it if it is permanently lost"))
}

/// The inactive brokers that are drained or have an unfinished drain. Any drain replaces these brokers too.
pub(super) fn lost_brokers(image: &Image) -> Vec<NodeId> {
    let unfinished = image.operations().iter().filter(|operation| !operation.state.is_finished() && !operation.paused);
    let queued = unfinished.filter_map(|operation| drained_broker(&operation.kind));
    let drained = image.drained().iter().filter(|location| location.dir.is_none()).map(|location| location.broker);
    queued.chain(drained).filter(|id| image.broker(*id).is_some_and(|broker| !broker.is_active())).collect()
}

pub(super) fn drained_broker(kind: &OperationKind) -> Option<NodeId> {
    let OperationKind::Drain { location, .. } = kind else { return None };
    if location.dir.is_none() { Some(location.broker) } else { None }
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
    if operation.is_automatic()
        && let Some(why) = unavailable_broker(image)
    {
        return Some(why);
    }

    let ignored = operation.kind.ignored_brokers(image);
    if matches!(operation.kind, OperationKind::Apply { .. }) || operation.is_automatic() {
        return health_problem(image, &ignored, defaults);
    }

    // A move removes a replica only after its successor is in sync, so it need not wait for other partitions or
    // replicas. Those on a full disk would never catch up.
    let lost = if drained_broker(&operation.kind).is_some() { lost_brokers(image) } else { Vec::new() };
    let problem = inactive_broker(image, |id| ignored.contains(*id) || lost.contains(id));
    problem.or_else(|| offline_remainder(image, operation))
}

/// Names the partitions that a running operation has yet to copy, if all of them are offline.
pub(super) fn offline_remainder(image: &Image, operation: &Operation) -> Option<String> {
    if operation.state != OperationState::Running {
        return None;
    }

    let mut names = Vec::new();
    if let OperationKind::Rebalance { left, .. } = &operation.kind {
        for placement in left.iter().filter(|placement| !placement.is_complete(image)) {
            if !placement.is_in_progress(image) || has_leader(image, placement) {
                return None;
            }
            names.push(format!("{}-{}", placement.topic, placement.partition));
        }
    } else {
        let broker = drained_broker(&operation.kind)?;
        for (topic, index, partition) in indexed(image.topics()).filter(|(_, _, p)| p.replicas.contains(&broker)) {
            if partition.has_leader() {
                return None;
            }
            names.push(format!("{}-{index}", topic.name));
        }
    }

    let count = names.len();
    names.truncate(NAMES_MAX);
    let what = format!("{count} partition(s) have no leader to copy from, such as {}", names.join(", "));
    (count > 0).then(|| format!("{what}; start the brokers that `millrace doctor` names, or delete their topics"))
}

pub(super) fn has_leader(image: &Image, placement: &Placement) -> bool {
    image.partition(&placement.topic, placement.partition).is_some_and(|partition| partition.has_leader())
}

/// Whether all of the broker's directories are full.
pub(super) fn is_full(draft: &Draft, broker: NodeId) -> bool {
    let dirs = draft.image().broker(broker).map_or(&[][..], |broker| &broker.dirs);
    !dirs.is_empty() && dirs.iter().all(|dir| draft.is_full(dir))
}

/// Whether the broker's replica is out of sync, and has no room to catch up.
pub(super) fn cannot_copy(draft: &Draft, partition: &PartitionImage, broker: NodeId) -> bool {
    let is_dir_full = partition.dir_of(broker).is_some_and(|dir| draft.is_full(&dir));
    !partition.isr.contains(&broker) && (is_dir_full || is_full(draft, broker))
}

pub(super) fn must_wait(image: &Image, operation: &Operation, defaults: &Defaults) -> bool {
    operation.paused || wait_reason(image, operation, defaults).is_some()
}

fn partition_problem(
    image: &Image,
    topic: &TopicImage,
    partition: &PartitionImage,
    is_ignored: impl Fn(&NodeId) -> bool,
    defaults: &Defaults,
) -> Option<String> {
    if !partition.has_leader() {
        return Some("has no leader".to_owned());
    }

    let mut out_of_sync = partition.replicas.iter().filter(|r| !partition.isr.contains(r));
    if let Some(replica) = out_of_sync.find(|r| !partition.adding.contains(r) && !is_ignored(r)) {
        return Some(format!("is not in sync on broker {replica}"));
    }
    if partition.replicas.iter().any(is_ignored) {
        return None;
    }

    let min = min_isr(image, topic, partition, defaults);
    if partition.isr.len() < min { Some(format!("has fewer than {min} replicas in sync")) } else { None }
}
