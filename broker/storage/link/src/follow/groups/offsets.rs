//! Decides which offsets of one group to commit on this cluster.

use std::collections::BTreeSet;

use millrace_metadata::link::{COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH};
use millrace_metadata::{TopicId, TopicImage};

use super::samples::Samples;
use crate::documents;
use crate::follow::pass::{Pass, is_followed};
use crate::group_offsets::{GroupOffsets, GroupType, Position};
use crate::known_groups::KnownGroups;
use crate::local::Commit;
use crate::source::groups::SourceGroup;

const DELETED: i64 = -1;

pub(super) struct OffsetPlanner<'a> {
    pub pass: Pass<'a>,
    pub samples: &'a Samples,
    pub known: &'a KnownGroups,
    /// Those of the other links from the source.
    pub siblings: &'a [KnownGroups],
    /// The topics of a promotion, if they have all records of the source. They get its present offsets.
    pub complete: &'a BTreeSet<TopicId>,
    /// The groups that move now, and whose offsets the source's replace.
    pub moving: &'a BTreeSet<&'a str>,
}

impl OffsetPlanner<'_> {
    pub fn plan(&self, id: &str, source: &SourceGroup, local: &GroupOffsets) -> Vec<Commit> {
        let is_moving = self.moving.contains(id);
        let mut commits = Vec::new();

        for (name, index, current) in source.offsets.iter() {
            let Some(topic) = self.followed(id, name) else { continue };
            let here = local.get(name, index);
            let Some(position) = self.wanted(id, topic, index, current, here) else { continue };

            // A trial run of a share group may have acknowledged records after its start offset.
            let is_last = is_moving || self.complete.contains(&topic.id);
            let has_moved = is_moving || self.has_moved(id, (topic.id, index));
            if is_last || has_moved || here != Some(&position) {
                let leader_epoch = if has_moved { MOVED_OFFSET_EPOCH } else { COPIED_OFFSET_EPOCH };
                commits.push(Commit { topic: name.to_owned(), index, position, leader_epoch });
            }
        }

        commits.extend(self.unknown_starts(id, source, local));
        commits.extend(self.deletions(id, source, local));
        commits
    }

    /// Unless the group starts there anyway, the log start only stands in for an operator's choice.
    fn unknown_starts(&self, id: &str, source: &SourceGroup, local: &GroupOffsets) -> Vec<Commit> {
        let mut commits = Vec::new();

        for (name, indexes) in &source.offsets.unstarted {
            let Some(topic) = self.followed(id, name).filter(|_| local.error_of(name).is_none()) else { continue };
            let is_last = self.moving.contains(id) || self.complete.contains(&topic.id);

            for copy in indexes.iter().filter_map(|index| self.pass.ends.partition(topic, *index)) {
                let here = local.get(name, copy.index).map(|here| here.offset);
                let start = here.filter(|_| !self.pass.starts_at_earliest(id)).unwrap_or(copy.log_start_offset);
                if is_last || here != Some(start) {
                    commits.push(Commit::copied(name, copy.index, start));
                }
            }
        }
        commits
    }

    fn deletions(&self, id: &str, source: &SourceGroup, local: &GroupOffsets) -> Vec<Commit> {
        let is_moved = self.siblings.iter().chain([self.known]).any(|known| known.moved.contains_key(id));
        let reads_local_topic =
            local.names().filter_map(|name| self.pass.image.topic(name)).any(|topic| !topic.is_read_only());
        // An operator deletes a group at the source once it runs here.
        let runs_here = is_moved || (reads_local_topic && !self.moving.contains(id));
        // The group coordinator knows which offsets a link has written, and the share coordinator does not.
        if runs_here || source.kind == GroupType::Share || !documents::are_enabled(self.pass.image) {
            return Vec::new();
        }

        let leader_epoch = if self.moving.contains(id) { MOVED_OFFSET_EPOCH } else { COPIED_OFFSET_EPOCH };
        let deleted = local.iter().filter(|(name, index, _)| {
            source.offsets.lacks(name, *index)
                && self.followed(id, name).is_some_and(|topic| self.is_intact(topic, *index))
        });
        deleted.map(|(name, index, _)| Commit { leader_epoch, ..Commit::copied(name, index, DELETED) }).collect()
    }

    fn followed(&self, id: &str, name: &str) -> Option<&TopicImage> {
        self.pass.copy(name).filter(|topic| is_followed(topic) && !self.known.has_moved(id, topic))
    }

    fn wanted(
        &self,
        id: &str,
        topic: &TopicImage,
        index: i32,
        current: &Position,
        here: Option<&Position>,
    ) -> Option<Position> {
        let copy = self.pass.ends.partition(topic, index)?;
        let released = self.samples.released.as_ref().and_then(|sample| sample.get(id, (topic.id, index)));
        let allowed = released.or_else(|| {
            self.samples.rewind(id, (topic.id, index)).filter(|to| here.is_some_and(|here| to.offset < here.offset))
        });
        let wanted = if self.complete.contains(&topic.id) { Some(current) } else { allowed };
        // An offset of another history would skip records of the copy.
        let wanted = wanted.filter(|_| self.pass.ends.proven(topic, index).is_some());

        // Without an offset in the log, a consumer would start at its end by default.
        let start = copy.log_start_offset.min(current.offset);
        if wanted.is_none_or(|wanted| wanted.offset < start) {
            return here.is_none_or(|here| here.offset < start).then_some(Position::at(start));
        }

        // A consumer would take an offset beyond the end for a truncation, and reset it.
        wanted.map(|wanted| Position { offset: wanted.offset.min(copy.high_watermark), ..wanted.clone() })
    }

    /// Without topic ids, only its end shows that the source has lost a topic, and the offsets with it.
    fn is_intact(&self, topic: &TopicImage, index: i32) -> bool {
        let Some(copy) = self.pass.ends.proven(topic, index) else { return false };

        let source = self.pass.snapshot.ends.get(&topic.name, index);
        let has_id = topic.copy.as_ref().is_some_and(|copy| !copy.source_id.is_zero());
        has_id || source.is_some_and(|source| source.high_watermark >= copy.high_watermark)
    }

    /// The group coordinator also notices a change that this broker has not seen, once the feature level allows it.
    fn has_moved(&self, id: &str, partition: (TopicId, i32)) -> bool {
        let [before, after] =
            [&self.samples.replaced, &self.samples.released].map(|it| it.as_ref()?.get(id, partition));
        before.zip(after).is_some_and(|(before, after)| before.offset != after.offset)
    }
}
