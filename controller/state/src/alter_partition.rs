//! AlterPartition: a leader shrinks or expands the ISR (`ReplicationControlManager.alterPartition`).

use millrace_metadata::command::{IsrChange, IsrState, PerPartition};
use millrace_metadata::record::{Nodes, PartitionDelta};
use millrace_metadata::{ApiError, DirId, ErrorCode, Image, NodeId, PartitionImage, Record};

use crate::partition_change::ChangeBuilder;
use crate::{Defaults, Draft};

pub(crate) fn alter(
    draft: &mut Draft,
    broker: NodeId,
    broker_epoch: i64,
    changes: &[IsrChange],
    defaults: &Defaults,
) -> Result<PerPartition<IsrState>, ApiError> {
    draft.broker_at(broker, broker_epoch)?;
    Ok(changes.iter().map(|c| ((c.topic, c.partition), alter_one(draft, broker, c, defaults))).collect())
}

fn alter_one(draft: &mut Draft, broker: NodeId, change: &IsrChange, defaults: &Defaults) -> Result<IsrState, ApiError> {
    let topic = draft.image().topic_by_id(&change.topic).ok_or(ErrorCode::UnknownTopicId)?.clone();
    let partition = topic.partition(change.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check(draft.image(), broker, partition, change)?;

    // A replica on a full disk cannot store further records. It joins once there is free space.
    let proposed = change.isr.iter().map(|(node, _)| *node);
    let isr: Nodes =
        proposed.filter(|node| partition.isr.contains(node) || has_space(draft, partition, *node)).collect();

    if isr.len() < change.isr.len()
        && isr.iter().all(|node| partition.isr.contains(node))
        && isr.len() == partition.isr.len()
    {
        // The whole expansion was filtered out. Confirming the current ISR would make the leader retry immediately.
        return Err(ErrorCode::IneligibleReplica.into());
    }

    let built = ChangeBuilder::new(draft, &topic, change.partition, defaults)
        .and_then(|c| c.isr(isr).recovering(change.recovering).build());
    draft.push(built.unwrap_or_else(|| bump_partition_epoch(change, partition)));

    let now =
        draft.image().partition_by_id((change.topic, change.partition)).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if now.leader != broker {
        // The change completed a reassignment that removed the sender, which must refresh its metadata.
        return Err(ErrorCode::NewLeaderElected.into());
    }

    Ok(IsrState {
        leader: now.leader,
        leader_epoch: now.leader_epoch,
        isr: now.isr.clone(),
        recovering: now.recovering,
        partition_epoch: now.partition_epoch,
    })
}

fn has_space(draft: &Draft, partition: &PartitionImage, node: NodeId) -> bool {
    !partition.dir_of(node).is_some_and(|dir| draft.is_full(&dir))
}

/// A leader withdraws earlier proposals by proposing the current ISR. The new partition epoch invalidates them, however
/// late they arrive.
fn bump_partition_epoch(change: &IsrChange, partition: &PartitionImage) -> Record {
    let delta = PartitionDelta { isr: Some(partition.isr.clone()), ..PartitionDelta::default() };
    Record::PartitionChange { topic: change.topic, index: change.partition, delta: Box::new(delta) }
}

/// Validates in Kafka's order (`validateAlterPartitionData`).
fn check(image: &Image, broker: NodeId, partition: &PartitionImage, change: &IsrChange) -> Result<(), ApiError> {
    if change.leader_epoch > partition.leader_epoch || change.partition_epoch > partition.partition_epoch {
        // The sender has newer metadata, so this is probably no longer the active controller.
        return Err(ErrorCode::NotController.into());
    }
    if change.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch.into());
    }
    if broker != partition.leader {
        return Err(ErrorCode::InvalidRequest.into());
    }

    if change.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion.into());
    }

    let mut nodes: Vec<NodeId> = change.isr.iter().map(|(node, _)| *node).collect();
    nodes.sort_unstable();
    let distinct = nodes.windows(2).all(|pair| pair[0] != pair[1]);
    let replicas = nodes.iter().all(|node| partition.replicas.contains(node));
    if !distinct || !replicas || !nodes.contains(&partition.leader) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    if change.recovering && (nodes.len() > 1 || !partition.recovering) {
        return Err(ErrorCode::InvalidRequest.into());
    }

    if !change.isr.iter().all(|(node, epoch)| is_eligible(image, partition, *node, *epoch)) {
        return Err(ErrorCode::IneligibleReplica.into());
    }
    Ok(())
}

fn is_eligible(image: &Image, partition: &PartitionImage, node: NodeId, broker_epoch: i64) -> bool {
    let Some(broker) = image.broker(node) else { return false };

    // A replica in a failed directory may have caught up earlier, and its leader cannot know of the failure.
    let is_dir_online = partition.dir_of(broker.id).is_some_and(|d| d == DirId::UNASSIGNED || broker.dirs.contains(&d));
    broker.is_active() && is_dir_online && (broker_epoch == -1 || broker_epoch == broker.epoch)
}
