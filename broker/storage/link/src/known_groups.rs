//! What a link stores about the source's groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::group_offsets::GroupType;

/// The name of the document.
pub(crate) const GROUPS: &str = "groups";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownGroups {
    /// Those with copied offsets. The source lists neither a deleted group nor a denied one.
    pub copied: BTreeMap<String, GroupType>,
    /// Those that no longer follow the source.
    pub moved: BTreeSet<String>,
    /// By group and topic: the sum of the copied offsets when the group was moved, or the topic promoted.
    pub last_copied: BTreeMap<String, BTreeMap<String, i64>>,
}
