//! CreatePartitions (`ReplicationControlManager.createPartitions`).

use std::collections::BTreeMap;

use millrace_metadata::command::{NewPartitions, TopicResult};
use millrace_metadata::limits::PARTITIONS_PER_REQUEST_MAX;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_metadata::{ApiError, ErrorCode, PartitionImage, Record, TopicImage};

use crate::create_topics::{place, validate_assignment};
use crate::placement::{Loads, new_partition};
use crate::{Cx, Draft};

pub(crate) fn topics(draft: &mut Draft, requested: &[NewPartitions], cx: &mut Cx<'_>) -> Vec<TopicResult<String>> {
    let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
    requested.iter().for_each(|t| *occurrences.entry(&t.name).or_default() += 1);
    let mut loads = Loads::of(draft.image());
    let mut seen_names = std::collections::BTreeSet::new();
    let mut remaining = PARTITIONS_PER_REQUEST_MAX;
    let mut results = Vec::with_capacity(requested.len());
    for topic in requested.iter().filter(|t| seen_names.insert(t.name.as_str())) {
        let result = if occurrences[topic.name.as_str()] > 1 {
            Err(ApiError::new(ErrorCode::InvalidRequest, "The request names this topic more than once."))
        } else {
            expand_topic(draft, topic, (&mut loads, &mut remaining), cx)
        };
        results.push(result.map(|()| topic.name.clone()).map_err(|e| (topic.name.clone(), e)));
    }
    results
}

/// `remaining` is the number of partitions that the request may still create.
fn expand_topic(
    draft: &mut Draft,
    requested: &NewPartitions,
    (loads, remaining): (&mut Loads, &mut usize),
    cx: &mut Cx<'_>,
) -> Result<(), ApiError> {
    let topic = draft.image().topic(&requested.name).ok_or(ErrorCode::UnknownTopicOrPartition)?.clone();
    let current = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidPartitions, text));
    if requested.count == current {
        return invalid(format!("Topic already has {current} partition(s)."));
    }
    if requested.count < current {
        return invalid(format!("Topic has {current} partition(s); {} would not be an increase.", requested.count));
    }
    if requested.name == CONSUMER_OFFSETS {
        let why =
            "A group's partition depends on the partition count, so more partitions would hide committed offsets.";
        return invalid(format!("{CONSUMER_OFFSETS} keeps its {current} partition(s). {why}"));
    }
    let added = requested.count - current;
    if let Some(assignments) = &requested.assignments
        && i32::try_from(assignments.len()) != Ok(added)
    {
        let text = format!("{added} partition(s) to add, but {} assignment(s).", assignments.len());
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }
    let Some(left) = remaining.checked_sub(added as usize) else {
        let text = format!("The request creates more than {PARTITIONS_PER_REQUEST_MAX} partitions.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, text));
    };
    let factor = topic.partitions.first().map_or(1, |p| p.replicas.len());
    let parts = match &requested.assignments {
        Some(assignments) => manual(draft, assignments, factor)?,
        None => {
            let factor = i16::try_from(factor).unwrap_or(i16::MAX);
            place((draft.image(), &topic.partitions), loads, (added, factor), cx.rng)?
        }
    };
    append(draft, &topic, parts);
    *remaining = left;
    Ok(())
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

fn append(draft: &mut Draft, topic: &TopicImage, parts: Vec<PartitionImage>) {
    let first = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    for (index, partition) in (first..).zip(parts) {
        draft.push(Record::Partition { topic: topic.id, index, partition: Box::new(partition) });
    }
}
