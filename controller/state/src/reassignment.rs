//! AlterPartitionReassignments (KIP-455, `ReplicationControlManager.alterPartitionReassignments`).

use millrace_metadata::command::{PartitionKey, Reassignment};
use millrace_metadata::record::Nodes;
use millrace_metadata::{ApiError, ErrorCode, NodeId, PartitionImage, TopicImage};

use crate::create_topics::validate_assignment;
use crate::draft::{elr_enabled, unclean_allowed};
use crate::partition_change::ChangeBuilder;
use crate::validation::{unknown_partition, unknown_topic};
use crate::{Defaults, Draft};

pub(crate) fn partitions(
    draft: &mut Draft,
    request: &[Reassignment],
    allow_rf_change: bool,
    defaults: &Defaults,
) -> Vec<(PartitionKey, Result<(), ApiError>)> {
    let mut results = Vec::with_capacity(request.len());
    for requested in request {
        let result = match &requested.replicas {
            Some(replicas) => change(draft, requested, replicas, allow_rf_change, defaults),
            None => cancel(draft, requested, defaults),
        };
        results.push(((requested.topic.clone(), requested.partition), result));
    }
    results
}

fn find(draft: &Draft, request: &Reassignment) -> Result<std::sync::Arc<TopicImage>, ApiError> {
    let topic = draft.image().topic(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
    if topic.partition(request.partition).is_none() {
        return Err(unknown_partition(&request.topic, request.partition));
    }
    Ok(topic.clone())
}

/// Adds the new replicas first. The old ones are removed once all new ones are in sync, which may be immediately.
fn change(
    draft: &mut Draft,
    request: &Reassignment,
    target: &[NodeId],
    allow_rf_change: bool,
    defaults: &Defaults,
) -> Result<(), ApiError> {
    let topic = find(draft, request)?;
    validate_assignment(draft.image(), target, None)?;
    let partition = topic.partition(request.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let factor = partition.replicas.iter().filter(|r| !partition.removing.contains(r)).count();
    if !allow_rf_change && target.len() != factor {
        let text = format!("The replication factor is {factor}, and the request does not allow changing it.");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
    }

    // A second reassignment replaces the first. An adding replica that is no longer wanted is dropped immediately,
    // unless it may lead. In that case it stays until the target replicas are in sync and counts as both adding and
    // removing, so that a cancellation still restores the original assignment. Kafka instead treats it as an original
    // replica.
    let unwanted = partition.replicas.iter().copied().filter(|r| !target.contains(r));
    let mut removing: Nodes = unwanted.filter(|r| !partition.adding.contains(r) || may_lead(partition, *r)).collect();
    removing.sort_unstable();

    let replicas: Nodes = target.iter().copied().chain(removing.iter().copied()).collect();
    let mut adding: Nodes =
        replicas.iter().copied().filter(|r| !partition.replicas.contains(r) || partition.adding.contains(r)).collect();
    adding.sort_unstable();

    let change = ChangeBuilder::new(draft, &topic, request.partition, defaults);
    if let Some(record) = change.and_then(|c| c.assignment(replicas, adding, removing).build()) {
        draft.push(record);
    }
    Ok(())
}

fn may_lead(partition: &PartitionImage, node: NodeId) -> bool {
    partition.isr.contains(&node) || partition.elr.contains(&node) || partition.last_known_elr.contains(&node)
}

fn cancel(draft: &mut Draft, request: &Reassignment, defaults: &Defaults) -> Result<(), ApiError> {
    let topic = find(draft, request)?;
    let partition = topic.partition(request.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.is_reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    }

    let replicas: Nodes = partition.replicas.iter().copied().filter(|r| !partition.adding.contains(r)).collect();
    let mut isr: Nodes = partition.isr.iter().copied().filter(|r| !partition.adding.contains(r)).collect();
    let change = ChangeBuilder::new(draft, &topic, request.partition, defaults);
    let mut elr = partition.elr.iter().copied().filter(|r| !partition.adding.contains(r));

    if isr.is_empty() && !change.as_ref().is_some_and(|c| elr.any(|r| c.acceptable(r))) {
        // Only adding replicas have all committed records (`PartitionReassignmentRevert`).
        if !unclean_allowed(draft.image(), &topic, defaults) {
            let text = "Cancelling would need an unclean leader election, which the topic does not allow.";
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
        }
        if !elr_enabled(draft.image()) {
            isr.extend(replicas.first().copied());
        }
    }

    let built = change.and_then(|c| c.isr(isr).assignment(replicas, Nodes::new(), Nodes::new()).build());
    if let Some(record) = built {
        draft.push(record);
    }
    Ok(())
}
