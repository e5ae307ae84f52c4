//! Keeps the last tiered topic while the bucket may have the only copy of offsets, transactions or schemas.
//!
//! The heads of those topics go with the last tiered one. After a restore or an unclean election, their leaders first
//! download them. Such a partition is `recovering` until its leader changes the ISR or commits a head.

use millrace_metadata::names::{SERVICE_STATE, is_service_state};
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::{ApiError, ErrorCode, Image, NodeId, Record, TopicId};

use crate::Draft;

/// Deletes a topic, if [`check`] allows that.
pub(crate) fn remove_topic(draft: &mut Draft, id: TopicId) -> Result<(), ApiError> {
    check(draft.image(), id)?;
    draft.push(Record::RemoveTopic { id });
    Ok(())
}

/// Checks that the topic may be deleted, or stop being tiered.
pub(crate) fn check(image: &Image, id: TopicId) -> Result<(), ApiError> {
    let Some(name) = image.topic_name(&id).filter(|name| image.is_tiered(name)) else { return Ok(()) };
    let Some((waiting, index)) = waiting_partition(image, name) else { return Ok(()) };
    if image.topics().any(|other| other.id != id && image.is_tiered(&other.name)) {
        return Ok(());
    }

    let why = format!(
        "{name} is the last tiered topic, and without one the cluster stops using its bucket. The bucket may have the \
         only copy of {waiting}-{index}, which has no leader or is still being downloaded. Retry once it is available, \
         or run `millrace doctor`."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}

/// A partition with uploaded records, whose leader may lack them.
fn waiting_partition(image: &Image, except: &str) -> Option<(&'static str, i32)> {
    for name in SERVICE_STATE.into_iter().filter(|name| *name != except) {
        let Some(topic) = image.topic(name) else { continue };

        for (index, partition) in (0..).zip(&topic.partitions) {
            let has_uploads = image.tiering().head((topic.id, index)).is_some_and(|head| head.roots().next().is_some());
            if has_uploads && (partition.recovering || !partition.has_leader()) {
                return Some((name, index));
            }
        }
    }
    None
}

/// Follows an accepted commit of a head by `node`. A leader commits only once it has the uploaded records.
pub(crate) fn end_recovery(draft: &mut Draft, node: NodeId, topic: TopicId, index: i32) {
    let image = draft.image();
    let is_recovering = image.partition_by_id((topic, index)).is_some_and(|it| it.recovering && it.leader == node);

    if is_recovering && image.topic_name(&topic).is_some_and(is_service_state) {
        let delta = PartitionDelta { recovering: Some(false), ..PartitionDelta::default() };
        draft.push(Record::PartitionChange { topic, index, delta: Box::new(delta) });
    }
}
