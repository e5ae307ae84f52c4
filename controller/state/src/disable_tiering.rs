//! Turns tiering off for a topic whose replicas have different parts of it on their disks.
//!
//! 1. The replicas stop evicting, and report their local start offsets.
//! 2. The controller deletes the records below the final start, and elects a replica that has all others.
//! 3. Replicas that start later copy the leader's log. The bucket still has their records, so any of them may lead.
//! 4. Once all replicas of all partitions start at the log start offset, the topic loses its heads.

use millrace_metadata::features::{LOCAL_STARTS, MILLRACE_VERSION};
use millrace_metadata::local_starts::{LocalStart, LocalStarts};
use millrace_metadata::names::is_service_state;
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::{Image, Record, TopicId, TopicImage};

use crate::partition_change::update_partition;
use crate::{Defaults, Draft, last_tiered_topic, tiering};

/// Precedes the setting that turns tiering off.
pub(crate) fn begin(draft: &mut Draft, topic: &TopicImage) {
    let is_pending = needs_reports(draft.image(), topic);
    if is_pending {
        draft.push(Record::DisableTiering { topic: topic.id, is_pending });
    }

    for (index, partition) in (0..).zip(&topic.partitions) {
        if is_pending {
            store(draft, (topic.id, index), LocalStarts::default());
            // The new partition epoch outdates the reports that are in flight.
            draft.push(Record::PartitionChange { topic: topic.id, index, delta: Box::default() });
        } else if partition.replicas.len() > 1 {
            begin_leader_epoch(draft, (topic.id, index));
        }
    }
}

/// Follows the setting that turns tiering on again.
pub(crate) fn cancel(draft: &mut Draft, topic: &TopicImage, defaults: &Defaults) {
    if !draft.image().tiering().is_disabling(&topic.id) {
        return;
    }

    draft.push(Record::DisableTiering { topic: topic.id, is_pending: false });
    for key in keys(topic) {
        set_final_start(draft, key, None);
        update_partition(draft, key, defaults);
    }
}

/// Stores a replica's report, and takes the step that it allows for its partition.
pub(crate) fn report(draft: &mut Draft, key: (TopicId, i32), mut start: LocalStart, defaults: &Defaults) {
    let image = draft.image();
    let Some((partition, head)) = image.partition_by_id(key).zip(image.tiering().head(key)) else { return };
    if start.partition_epoch != partition.partition_epoch || image.level(MILLRACE_VERSION) < LOCAL_STARTS {
        return;
    }

    let is_disabling = image.tiering().is_disabling(&key.0);
    let mut starts = image.tiering().local_starts(key).clone();
    // The local retention must not keep running while a replica is awaited.
    if let Some(first) = starts.of(start.node).filter(|first| first.offset == start.offset) {
        start.retained_offset = first.retained_offset;
    }

    starts.replicas.retain(|other| other.node != start.node && partition.replicas.contains(&other.node));
    if is_disabling || start.offset > head.start {
        starts.replicas.push(start);
        starts.replicas.sort_by_key(|start| start.node);
    }
    store(draft, key, starts);

    if is_disabling {
        advance(draft, key, defaults);
    }
}

/// Takes the steps that have waited for a broker which is now unregistered.
pub(crate) fn release_broker(draft: &mut Draft, defaults: &Defaults) {
    let image = draft.image().clone();
    for topic in image.tiering().disabling().filter_map(|id| image.topic_by_id(id)) {
        for key in keys(topic) {
            advance(draft, key, defaults);
        }
    }
}

/// Removes the heads of each topic that no longer needs the bucket.
pub(crate) fn finish(draft: &mut Draft) {
    let image = draft.image();
    let topics = image.tiering().disabling().filter_map(|id| image.topic_by_id(id));
    let ready =
        Vec::from_iter(topics.filter(|topic| keys(topic).all(|key| is_ready(image, key))).map(|topic| topic.id));

    for topic in ready {
        if last_tiered_topic::check(draft.image(), topic).is_ok() {
            draft.push(Record::DisableTiering { topic, is_pending: false });
        }
    }
}

fn keys(topic: &TopicImage) -> impl Iterator<Item = (TopicId, i32)> {
    (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index))
}

/// Whether a replica may start elsewhere than the others, or has yet to continue after the uploaded offsets.
fn needs_reports(image: &Image, topic: &TopicImage) -> bool {
    let mut heads = keys(topic).filter_map(|key| image.tiering().head(key));
    image.level(MILLRACE_VERSION) >= LOCAL_STARTS
        && !is_service_state(&topic.name)
        && heads.any(|head| head.end > 0 || head.restore.is_some())
}

fn advance(draft: &mut Draft, key: (TopicId, i32), defaults: &Defaults) {
    let chosen = choose_final_start(draft.image(), key);
    if let Some(start) = chosen {
        if let Some(record) = tiering::advance_start(draft.image(), key, start) {
            draft.push(record);
        }
        set_final_start(draft, key, chosen);
    }

    update_partition(draft, key, defaults);

    let tiering = draft.image().tiering();
    if chosen.is_some() && tiering.local_starts(key).replicas.iter().any(|it| tiering.missing_history(key, it.node) > 0)
    {
        begin_leader_epoch(draft, key);
    }
}

/// Keeps every record that is within the local retention on some replica. It gives up older ones only if a replica has
/// evicted them, which would otherwise have to copy its whole log. `None` if no choice is due.
fn choose_final_start(image: &Image, key: (TopicId, i32)) -> Option<i64> {
    let log_start = image.tiering().head(key)?.start;
    let starts = current_starts(image, key)?;
    // A choice stands unless all replicas that had its records are lost.
    if image.tiering().local_starts(key).final_start.is_some() && starts.iter().any(|start| start.offset <= log_start) {
        return None;
    }

    let retained = starts.iter().map(|start| start.retained_offset).min()?;
    starts.iter().map(|start| start.offset).filter(|offset| *offset <= retained).chain([log_start]).max()
}

/// The reports of the ISR, once all replicas have reported in this partition epoch. One outside the ISR reports only if
/// it must discard its log, and is awaited until its broker is unregistered.
fn current_starts(image: &Image, key: (TopicId, i32)) -> Option<Vec<LocalStart>> {
    let partition = image.partition_by_id(key)?;
    let mut starts = Vec::new();

    for node in &partition.replicas {
        let start = image.tiering().local_starts(key).of(*node);
        let start = start.filter(|start| start.partition_epoch == partition.partition_epoch);
        if partition.isr.contains(node) {
            starts.push(start?);
        } else if start.is_none() && image.broker(*node).is_some() {
            return None;
        }
    }
    Some(starts)
}

fn is_ready(image: &Image, key: (TopicId, i32)) -> bool {
    let Some(head) = image.tiering().head(key) else { return true };
    let Some(final_start) = image.tiering().local_starts(key).final_start else { return false };
    let Some((partition, starts)) = image.partition_by_id(key).zip(current_starts(image, key)) else { return false };

    // Retention may have advanced the log start offset since the choice.
    starts.len() == partition.replicas.len()
        && starts.iter().all(|start| (final_start..=head.start).contains(&start.offset))
}

/// Each follower then fetches with the start of its own log, from a leader that has the same metadata.
fn begin_leader_epoch(draft: &mut Draft, key: (TopicId, i32)) {
    if let Some(partition) = draft.image().partition_by_id(key).filter(|partition| partition.has_leader()) {
        let delta = PartitionDelta { leader: Some(partition.leader), ..PartitionDelta::default() };
        draft.push(Record::PartitionChange { topic: key.0, index: key.1, delta: Box::new(delta) });
    }
}

fn set_final_start(draft: &mut Draft, key: (TopicId, i32), final_start: Option<i64>) {
    let starts = LocalStarts { final_start, ..draft.image().tiering().local_starts(key).clone() };
    store(draft, key, starts);
}

fn store(draft: &mut Draft, key: (TopicId, i32), starts: LocalStarts) {
    if starts != *draft.image().tiering().local_starts(key) {
        draft.push(Record::LocalStarts { topic: key.0, index: key.1, starts: Box::new(starts) });
    }
}
