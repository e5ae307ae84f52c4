//! AlterPartition: a leader shrinks or expands the ISR (`ReplicationControlManager.alterPartition`).

use millrace_metadata::command::{IsrChange, IsrState, PerPartition};
use millrace_metadata::record::{Nodes, PartitionDelta};
use millrace_metadata::{ApiError, BrokerImage, DirId, ErrorCode, Image, NodeId, PartitionImage, Record};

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
    let result = |c: &IsrChange| ((c.topic, c.partition), alter_one(draft, broker, c, defaults));
    Ok(changes.iter().map(result).collect())
}

fn alter_one(draft: &mut Draft, broker: NodeId, change: &IsrChange, defaults: &Defaults) -> Result<IsrState, ApiError> {
    let topic = draft.image().topic_by_id(&change.topic).ok_or(ErrorCode::UnknownTopicId)?.clone();
    let partition = topic.partition(change.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check(draft.image(), broker, partition, change)?;

    // A replica on a full disk cannot store further records. It joins once there is free space.
    let has_space = |node: &NodeId| !partition.dir_of(*node).is_some_and(|dir| draft.is_full(&dir));
    let stays = |node: &NodeId| partition.isr.contains(node) || has_space(node);
    let isr: Nodes = change.isr.iter().map(|(node, _)| *node).filter(stays).collect();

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

/// A leader withdraws earlier proposals by proposing the current ISR. The new partition epoch invalidates them, however
/// late they arrive.
fn bump_partition_epoch(change: &IsrChange, partition: &PartitionImage) -> Record {
    let delta = PartitionDelta { isr: Some(partition.isr.clone()), ..PartitionDelta::default() };
    Record::PartitionChange { topic: change.topic, index: change.partition, delta: Box::new(delta) }
}

/// Validates in Kafka's order (`validateAlterPartitionData`).
fn check(image: &Image, broker: NodeId, partition: &PartitionImage, change: &IsrChange) -> Result<(), ApiError> {
    let reject = |code: ErrorCode| Err(ApiError::from(code));
    if change.leader_epoch > partition.leader_epoch || change.partition_epoch > partition.partition_epoch {
        // The sender has newer metadata, so this is probably no longer the active controller.
        return reject(ErrorCode::NotController);
    }
    if change.leader_epoch < partition.leader_epoch {
        return reject(ErrorCode::FencedLeaderEpoch);
    }
    if broker != partition.leader {
        return reject(ErrorCode::InvalidRequest);
    }

    if change.partition_epoch < partition.partition_epoch {
        return reject(ErrorCode::InvalidUpdateVersion);
    }

    let mut nodes: Vec<NodeId> = change.isr.iter().map(|(node, _)| *node).collect();
    nodes.sort_unstable();
    let distinct = nodes.windows(2).all(|pair| pair[0] != pair[1]);
    let replicas = nodes.iter().all(|node| partition.replicas.contains(node));
    if !distinct || !replicas || !nodes.contains(&partition.leader) {
        return reject(ErrorCode::InvalidRequest);
    }
    if change.recovering && (nodes.len() > 1 || !partition.recovering) {
        return reject(ErrorCode::InvalidRequest);
    }

    // A replica in a failed directory may have caught up earlier, and its leader cannot know of the failure.
    let dir_online =
        |b: &BrokerImage| partition.dir_of(b.id).is_some_and(|d| d == DirId::UNASSIGNED || b.dirs.contains(&d));
    let eligible = |(node, epoch): &(NodeId, i64)| {
        image.broker(*node).is_some_and(|b| b.is_active() && dir_online(b) && (*epoch == -1 || *epoch == b.epoch))
    };
    if !change.isr.iter().all(eligible) {
        return reject(ErrorCode::IneligibleReplica);
    }
    Ok(())
}
