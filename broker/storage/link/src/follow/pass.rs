//! Both sides as one round has read them.

use millrace_metadata::link::CopyState;
use millrace_metadata::{ConfigResource, Image, ResourceKind, TopicImage};

use crate::context::Context;
use crate::local::LocalEnds;
use crate::source::groups::SourceGroups;
use crate::source::hidden::Hidden;
use crate::source::snapshot::Snapshot;

/// They were read in this order: the groups, the snapshot, the image and the ends of the copies.
#[derive(Clone, Copy)]
pub(super) struct Pass<'a> {
    pub cx: &'a Context,
    /// Wall-clock time.
    pub began_ms: i64,
    pub groups: &'a SourceGroups,
    pub snapshot: &'a Snapshot,
    pub hidden: &'a Hidden,
    pub image: &'a Image,
    pub ends: &'a LocalEnds,
}

impl<'a> Pass<'a> {
    /// The link's topics that the source still has, in any state.
    pub fn copies(self) -> impl Iterator<Item = &'a TopicImage> {
        let all = self.image.copies(self.cx.link.id).map(|(topic, _)| &**topic);
        all.filter(move |topic| self.snapshot.source_of(topic).is_some())
    }

    /// Whether the link selects this topic of the source, and should have a copy of it.
    pub fn lacks_copy(self, name: &str) -> bool {
        let is_deleted = self.image.link_by_id(self.cx.link.id).is_none_or(|link| link.has_deleted(name));
        let is_promoted = self.image.topic(name).is_some_and(|topic| has_state(topic, CopyState::Promoted));
        self.snapshot.named(name).is_some() && self.copy(name).is_none() && !is_deleted && !is_promoted
    }

    /// Whether a share group without a start offset gets all records.
    pub fn starts_at_earliest(self, group: &str) -> bool {
        let config = self.image.config(&ConfigResource::new(ResourceKind::Group, group));
        config.and_then(|config| config.get("share.auto.offset.reset")).is_some_and(|reset| reset == "earliest")
    }

    /// One of [`Pass::copies`].
    pub fn copy(self, name: &str) -> Option<&'a TopicImage> {
        let topic = self.image.topic(name)?;
        let is_own = topic.copy.as_ref()?.link == self.cx.link.id;
        (is_own && self.snapshot.source_of(topic).is_some()).then_some(topic)
    }
}

pub(super) fn has_state(topic: &TopicImage, state: CopyState) -> bool {
    topic.copy.as_ref().is_some_and(|copy| copy.state == state)
}

/// Whether the offsets of its groups follow the source's.
pub(super) fn is_followed(topic: &TopicImage) -> bool {
    has_state(topic, CopyState::Copying) || has_state(topic, CopyState::Promoting)
}
