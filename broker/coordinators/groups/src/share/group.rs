//! The state of a share group (`ShareGroup.java`). Decisions that need timers or records are in `shard`.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use millrace_metadata::image::TopicImage;
use millrace_metadata::{Image, TopicId};

use super::types::ShareSubscription;
use crate::member_timers::MemberTimers;
use crate::types::{Assignment, Partition};

#[derive(Debug, Default)]
pub struct Member {
    pub subscription: ShareSubscription,
    pub target: Assignment,
    pub epoch: i32,
    /// Still valid, because the response with the next one may have been lost.
    pub previous_epoch: i32,
    pub assigned: Assignment,
    pub timers: MemberTimers,
}

#[derive(Debug, Default)]
pub struct ShareGroup {
    /// Increases when members, subscriptions or subscribed topics change, and when offsets are reset.
    pub epoch: i32,
    pub topics_hash: i64,
    /// The group epoch for which the targets were computed, and when.
    pub assignment_epoch: i32,
    pub assigned_at_ms: i64,
    pub members: BTreeMap<Arc<str>, Member>,
    /// The partitions that have state in the share coordinator. Only they are assigned.
    pub initialized: Assignment,
    /// The partitions without confirmed state that existed when the group first used their topic.
    pub initializing: Assignment,
    /// The topics whose state may be partly deleted.
    pub deleting: BTreeSet<TopicId>,
    /// When the state change in progress began, on the monotonic clock.
    pub changing_since_ms: Option<i64>,
    /// The metadata index at which the group was last found to need neither state nor a new epoch.
    pub checked_index: Option<u64>,
}

impl ShareGroup {
    pub fn new() -> ShareGroup {
        ShareGroup { epoch: 1, assignment_epoch: 1, ..ShareGroup::default() }
    }

    /// Kafka's name of the state.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// The subscribed topics that exist, by name.
    pub fn topics<'a>(&self, image: &'a Image) -> Vec<&'a Arc<TopicImage>> {
        let names: BTreeSet<_> = self.members.values().flat_map(|member| &member.subscription.topics).collect();
        names.into_iter().filter_map(|name| image.topic(name)).collect()
    }

    pub fn subscribed_partitions(&self, image: &Image) -> impl Iterator<Item = Partition> {
        self.topics(image).into_iter().flat_map(|topic| partitions_of(topic))
    }

    /// Covers the ids and partition counts of the subscribed topics. Another hash function would cost one epoch.
    pub fn hash_topics(&self, image: &Image) -> i64 {
        let mut hasher = DefaultHasher::new();
        for topic in self.topics(image) {
            (topic.id, topic.partitions.len()).hash(&mut hasher);
        }
        hasher.finish() as i64
    }

    /// Whether the targets are exactly the subscribed partitions that have state.
    pub fn is_fully_assigned(&self, image: &Image) -> bool {
        let targets: Assignment = self.members.values().flat_map(|member| &member.target).copied().collect();
        targets == self.subscribed_partitions(image).filter(|partition| self.initialized.contains(partition)).collect()
    }

    /// The topics that the group has subscribed to, or has set offsets for.
    pub fn known_topics(&self) -> BTreeSet<TopicId> {
        self.initialized.iter().chain(&self.initializing).map(|(topic, _)| *topic).collect()
    }

    /// The partitions that have or may have state.
    pub fn stateful_partitions(&self, image: &Image) -> Assignment {
        let mut partitions = partitions_of_topics(self.known_topics().union(&self.deleting), image);
        partitions.extend(self.initialized.iter().chain(&self.initializing));
        partitions
    }

    /// The size of everything that members have sent.
    pub fn metadata_bytes(&self) -> usize {
        self.members.iter().map(|(id, member)| id.len() + member.subscription.bytes()).sum()
    }
}

impl ShareSubscription {
    /// An upper bound on the encoded size of the texts.
    pub(crate) fn bytes(&self) -> usize {
        self.topics.iter().chain([&self.client_id]).chain(&self.rack_id).map(|text| text.len() + 3).sum()
    }
}

/// The partitions of those topics that exist.
pub fn partitions_of_topics<'a>(topics: impl Iterator<Item = &'a TopicId>, image: &Image) -> Assignment {
    topics.filter_map(|id| image.topic_by_id(id)).flat_map(|topic| partitions_of(topic)).collect()
}

fn partitions_of(topic: &TopicImage) -> impl Iterator<Item = Partition> {
    (0..topic.partitions.len() as i32).map(|index| (topic.id, index))
}
