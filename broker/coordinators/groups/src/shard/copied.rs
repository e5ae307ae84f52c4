//! The offsets that a link copies from another cluster. Their leader epoch tells them from those of applications.

use millrace_coordinator::Records;
use millrace_metadata::Image;
use millrace_metadata::features::{LINK_COMPARISONS, MILLRACE_VERSION};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH};

use super::{Group, Shard};
use crate::effects::Waiters;
use crate::records::{OffsetValue, put_offset_key};
use crate::types::OffsetCommit;

const NO_EPOCH: i32 = -1;

impl<W: Waiters> Shard<W> {
    /// Whether `condition` holds for some offset that a link commits, and the value that it would replace.
    pub(super) fn any_copied(&self, commit: &OffsetCommit, condition: fn(&OffsetValue, i64) -> bool) -> bool {
        commit.topics.iter().any(|topic| {
            let mut copied = topic.partitions.iter().filter(|it| is_from_link(it.leader_epoch) && it.offset >= 0);
            copied.any(|it| {
                let local =
                    self.groups.get(&*commit.group_id).and_then(|entry| entry.offsets.get(&topic.name, it.index));
                local.is_some_and(|local| condition(local, it.offset))
            })
        })
    }

    /// One partition that shows a trial run voids the run's commits in the others too.
    pub(super) fn ending_trial_run(&self, mut commit: OffsetCommit) -> OffsetCommit {
        if self.any_copied(&commit, is_trial_run) {
            for partition in commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.leader_epoch = MOVED_OFFSET_EPOCH;
            }
        }
        commit
    }

    /// Members can commit before a link has copied an offset. Its next commit then shows whether the source's has changed.
    pub(super) fn store_source_offsets(&mut self, refused: &OffsetCommit, records: &mut Records) {
        let group = &*refused.group_id;

        for topic in &refused.topics {
            for copy in topic.partitions.iter().filter(|it| is_from_link(it.leader_epoch) && it.offset >= 0) {
                let entry = self.groups.get(group).filter(|entry| !entry.pending.contains(&topic.name, copy.index));
                let local = entry.and_then(|entry| entry.offsets.get(&topic.name, copy.index));
                let first = local.and_then(|local| with_first_source(&self.images.borrow(), local, copy.offset));

                if let Some(value) = first {
                    records.put(|buf| put_offset_key(buf, group, &topic.name, copy.index), |buf| value.encode(buf));
                    self.put_offset(group, &topic.name, copy.index, value);
                }
            }
        }
    }

    pub(super) fn merge_on_copy(
        &self,
        group: &str,
        topic: &str,
        index: i32,
        commit: OffsetValue,
    ) -> Option<OffsetValue> {
        let entry = self.groups.get(group)?;
        // A write would discard the offset that an application's transaction is about to commit.
        if is_from_link(commit.leader_epoch) && entry.pending.contains(topic, index) {
            return None;
        }
        merge(&self.images.borrow(), commit, entry.offsets.get(topic, index))
    }

    /// Whether no application has joined the group on this cluster, or committed for it.
    pub(super) fn has_only_copied_offsets(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|entry| {
            matches!(&entry.group, Group::Classic(group) if group.protocol_type.is_none())
                && entry.pending.is_empty()
                && entry.offsets.iter().all(|(_, _, value)| is_from_link(value.leader_epoch))
        })
    }
}

pub(super) fn is_from_link(leader_epoch: i32) -> bool {
    matches!(leader_epoch, COPIED_OFFSET_EPOCH | MOVED_OFFSET_EPOCH)
}

/// What to store for a commit on a copy that has `current`. `None` drops the commit of a link, which would make an
/// application that has moved to this cluster repeat records.
fn merge(image: &Image, commit: OffsetValue, current: Option<&OffsetValue>) -> Option<OffsetValue> {
    let source_offset = current.and_then(last_copied).filter(|_| stores_source(image));
    if !is_from_link(commit.leader_epoch) {
        return Some(OffsetValue { source_offset, ..commit });
    }

    let has_moved = commit.leader_epoch == MOVED_OFFSET_EPOCH || source_offset.is_some_and(|it| it != commit.offset);
    match current.filter(|local| !has_moved && is_ahead(local, commit.offset)) {
        None => Some(OffsetValue { leader_epoch: COPIED_OFFSET_EPOCH, ..commit }),
        Some(local) => with_first_source(image, local, commit.offset),
    }
}

/// An application's commit with the source's `offset`, unless it has one.
fn with_first_source(image: &Image, local: &OffsetValue, offset: i64) -> Option<OffsetValue> {
    (stores_source(image) && last_copied(local).is_none())
        .then(|| OffsetValue { source_offset: Some(offset), ..local.clone() })
}

fn stores_source(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= LINK_COMPARISONS
}

/// Whether an application has committed here, and the group has also committed at the source since.
fn is_trial_run(local: &OffsetValue, offset: i64) -> bool {
    local.source_offset.is_some_and(|copied| copied != offset)
}

/// Whether a link's commit of `offset` replaces a higher one.
pub(super) fn would_rewind(local: &OffsetValue, offset: i64) -> bool {
    local.offset > offset && last_copied(local).is_some_and(|copied| copied != offset)
}

fn last_copied(value: &OffsetValue) -> Option<i64> {
    if is_from_link(value.leader_epoch) { Some(value.offset) } else { value.source_offset }
}

fn is_ahead(local: &OffsetValue, offset: i64) -> bool {
    !is_from_link(local.leader_epoch) && local.offset >= offset
}

pub(super) fn visible_epoch(stored: i32) -> i32 {
    if stored == COPIED_OFFSET_EPOCH { NO_EPOCH } else { stored }
}

/// The retention of a copy's offsets begins with its promotion.
pub(super) fn is_retained(image: &Image, topic: &str, expired_before_ms: i64) -> bool {
    let copy = image.topic(topic).and_then(|topic| topic.copy.as_ref());
    copy.is_some_and(|copy| copy.is_read_only() || copy.since_ms > expired_before_ms)
}
