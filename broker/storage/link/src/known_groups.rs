//! What a link stores about the source's groups.

use std::collections::BTreeMap;

use millrace_metadata::TopicImage;
use serde::{Deserialize, Serialize};

use crate::group_offsets::GroupType;

/// The name of the document.
pub(crate) const GROUPS: &str = "groups";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownGroups {
    /// Those with copied offsets. The source lists neither a deleted group nor a denied one.
    pub copied: BTreeMap<String, GroupType>,
    /// Those that no longer follow the source, with the id of each of their copies at that time.
    pub moved: BTreeMap<String, BTreeMap<String, String>>,
    /// By group and topic: the sum of the copied offsets when the group was moved, or the topic promoted.
    pub last_copied: BTreeMap<String, BTreeMap<String, i64>>,
}

impl KnownGroups {
    /// The deletion of a copy deletes its offsets, so a moved group follows the source in the next copy.
    pub fn has_moved(&self, group: &str, topic: &TopicImage) -> bool {
        let copies = self.moved.get(group);
        copies.is_some_and(|copies| copies.get(&*topic.name).is_none_or(|id| *id == topic.id.to_string()))
    }
}
