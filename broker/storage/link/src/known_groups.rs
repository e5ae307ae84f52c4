//! What a link stores about the source's groups.

use std::collections::BTreeMap;

use millrace_metadata::TopicImage;
use serde::{Deserialize, Serialize};

use crate::group_offsets::GroupType;

/// The name of the document.
pub(crate) const GROUPS: &str = "groups";
pub(crate) const PURGED_INPUT: &str =
    "the source has deleted input whose results may not be copied, so the group continues at the log start";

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
    /// A moved group still needs the source's offsets in a topic that is copied later, or copied again.
    pub fn has_moved(&self, group: &str, topic: &TopicImage) -> bool {
        let copies = self.moved.get(group);
        copies.is_some_and(|copies| copies.get(&*topic.name).is_some_and(|id| *id == topic.id.to_string()))
    }
}
