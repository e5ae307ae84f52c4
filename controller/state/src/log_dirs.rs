//! AssignReplicasToDirs (KIP-858): a broker reports the log directory of each replica.

use millrace_metadata::command::{DirAssignment, PerPartition};
use millrace_metadata::{ApiError, DirId, ErrorCode, NodeId, TopicId};

use crate::partition_change::ChangeBuilder;
use crate::{Defaults, Draft};

pub(crate) fn assign(
    draft: &mut Draft,
    broker: NodeId,
    broker_epoch: i64,
    dirs: &[DirAssignment],
    defaults: &Defaults,
) -> Result<PerPartition<()>, ApiError> {
    draft.broker_at(broker, broker_epoch)?;
    let replicas = dirs.iter().flat_map(|assigned| assigned.partitions.iter().map(|key| (*key, assigned.dir)));
    Ok(replicas
        .map(|((topic, index), dir)| ((topic, index), assign_one(draft, broker, topic, index, dir, defaults)))
        .collect())
}

fn assign_one(
    draft: &mut Draft,
    broker: NodeId,
    topic: TopicId,
    index: i32,
    dir: DirId,
    defaults: &Defaults,
) -> Result<(), ApiError> {
    let topic = draft.image().topic_by_id(&topic).ok_or(ErrorCode::UnknownTopicId)?.clone();
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker) {
        return Err(ErrorCode::NotLeaderOrFollower.into());
    }

    let offline = draft.image().broker(broker).is_some_and(|b| !b.dirs.contains(&dir));
    let change = ChangeBuilder::new(draft, &topic, index, defaults).map(|c| c.dir(broker, dir));
    let change = change.map(|c| if offline { c.without(broker) } else { c });
    if let Some(record) = change.and_then(ChangeBuilder::build) {
        draft.push(record);
    }
    Ok(())
}
