//! CreatePartitions (`ReplicationControlManager.createPartitions`).

use millrace_metadata::command::{NewPartitions, TopicResult};
use millrace_metadata::limits::PARTITIONS_PER_REQUEST_MAX;
use millrace_metadata::names::is_internal;
use millrace_metadata::{ApiError, ErrorCode, PartitionImage, Record};

use crate::create_topics::{place, validate_assignment};
use crate::placement::{Loads, new_partition};
use crate::rollback::Rollback;
use crate::validation::{distinct, limit_reached};
use crate::{Cx, Draft, read_only, service_topics};

pub(crate) fn topics(draft: &mut Draft, requested: &[NewPartitions], cx: &mut Cx<'_>) -> Vec<TopicResult<String>> {
    let mut loads = Loads::of(draft.image());
    let mut remaining = PARTITIONS_PER_REQUEST_MAX;
    let results = distinct(requested, "topic", |topic| &topic.name).into_iter().map(|(topic, unique)| {
        let result = unique.and_then(|()| check_unowned(draft, &topic.name));
        let result = result.and_then(|()| service_topics::check_partitions(draft.image(), &topic.name));
        let result = result.and_then(|()| read_only::check_partitions(draft.image(), &topic.name));
        let result = result.and_then(|()| expand_topic(draft, topic, &mut loads, &mut remaining, cx));
        result.map(|()| topic.name.clone()).map_err(|error| (topic.name.clone(), error))
    });
    results.collect()
}

/// Adds partitions to the topic of a document or a link.
pub(crate) fn for_owner(draft: &mut Draft, requested: &NewPartitions, cx: &mut Cx<'_>) -> Result<(), ApiError> {
    expand_topic(draft, requested, &mut Loads::of(draft.image()), &mut { PARTITIONS_PER_REQUEST_MAX }, cx)
}

fn check_unowned(draft: &Draft, name: &str) -> Result<(), ApiError> {
    if draft.image().topic(name).is_none_or(|topic| topic.owner.is_none()) {
        return Ok(());
    }
    let why =
        format!("{name} stores a stream, whose shards determine the partitions; use UpdateShardCount or SplitShard.");
    Err(ApiError::new(ErrorCode::InvalidPartitions, why))
}

/// `remaining` is the number of partitions that the request may still create.
fn expand_topic(
    draft: &mut Draft,
    requested: &NewPartitions,
    loads: &mut Loads,
    remaining: &mut usize,
    cx: &mut Cx<'_>,
) -> Result<(), ApiError> {
    let topic = draft.image().topic(&requested.name).ok_or(ErrorCode::UnknownTopicOrPartition)?.clone();
    let current = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if requested.count == current {
        return Err(invalid_count(format!("Topic already has {current} partition(s).")));
    }
    if requested.count < current {
        return Err(invalid_count(format!(
            "Topic has {current} partition(s); {} would not be an increase.",
            requested.count
        )));
    }
    if is_internal(&requested.name) {
        let why = "A key's partition depends on the partition count, so more partitions would hide the stored state.";
        return Err(invalid_count(format!("{} keeps its {current} partition(s). {why}", requested.name)));
    }

    let added = requested.count - current;
    if let Some(assignments) = &requested.assignments
        && i32::try_from(assignments.len()) != Ok(added)
    {
        let text = format!("{added} partition(s) to add, but {} assignment(s).", assignments.len());
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }

    let Some(left) = remaining.checked_sub(added as usize) else {
        return Err(limit_reached(format!("The request creates more than {PARTITIONS_PER_REQUEST_MAX} partitions.")));
    };

    let factor = topic.partitions.first().map_or(1, |p| p.replicas.len());
    let parts = match &requested.assignments {
        Some(assignments) => manual(draft, assignments, factor)?,
        None => {
            let leaving = topic.partitions.first().map_or(0, |p| p.removing.len());
            let factor = i16::try_from(factor - leaving).unwrap_or(i16::MAX);
            place(draft.image(), &topic.partitions, loads, added, factor, cx.rng)?
        }
    };

    let rollback = Rollback::new(&draft.image().cluster_id, cx.wall_ms);
    for (index, mut partition) in (current..).zip(parts) {
        rollback.skip_in_added(&topic, &mut partition);
        draft.push(Record::Partition { topic: topic.id, index, partition: Box::new(partition) });
    }
    *remaining = left;
    Ok(())
}

fn invalid_count(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidPartitions, why)
}

fn manual(draft: &Draft, assignments: &[Vec<i32>], factor: usize) -> Result<Vec<PartitionImage>, ApiError> {
    let mut parts = Vec::with_capacity(assignments.len());
    for replicas in assignments {
        validate_assignment(draft.image(), replicas, Some(factor))?;
        parts.push(new_partition(draft.image(), replicas).ok_or_else(|| {
            let text = "All brokers of an assignment are fenced or shutting down.";
            ApiError::new(ErrorCode::InvalidReplicaAssignment, text)
        })?);
    }
    Ok(parts)
}
