//! Links, which copy topics from another cluster with their offsets, and the state of each copied topic.
//!
//! ```text
//!  Failed ◀─▶ Copying ◀─▶ Promoting ─▶ Promoted
//!     └──────────┴────────────┴─▶ Forcing ─┘
//! ```
//! Each change of the state, except to and from `Failed`, starts a new leader epoch in all partitions of the topic.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::acl::Acl;
use crate::document::LINK_KEY_PREFIX;
use crate::ids::TopicId;
use crate::quota::ClientQuota;
use crate::topic_request::{ConfigOp, NewTopic};

/// A link adds this to the producer id of each copied batch. The controller allocates only lower ids.
pub const PRODUCER_ID_SHIFT: i64 = 1 << 48;

/// The stored leader epoch of a group offset that a link has copied. Clients see −1. In a commit, it leaves a higher
/// offset alone if an application on this cluster has committed that, and the source's has not changed since. With a
/// negative offset, it deletes the offset of a group that is not in use here.
pub const COPIED_OFFSET_EPOCH: i32 = -2;
/// The same in a commit that replaces or deletes any offset, because the group has moved at the source.
pub const MOVED_OFFSET_EPOCH: i32 = -3;

/// All links, by name.
pub type Links = BTreeMap<String, Arc<Link>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub name: String,
    /// Random, so that it differs between a deleted link and its successor.
    pub id: u64,
    /// Increases with each change of `spec` or `state`.
    pub version: i32,
    pub source_cluster_id: String,
    /// Wall-clock time.
    pub created_ms: i64,
    pub state: LinkState,
    pub spec: LinkSpec,
    /// The ACLs that this link has created, or shares with another link. It deletes no others.
    pub acls: Vec<Acl>,
    /// The same for client quotas.
    pub quotas: Vec<ClientQuota>,
    /// The topics that were deleted here after their promotion, sorted. The link does not copy them again.
    pub deleted_topics: Vec<String>,
}

impl Link {
    /// The keys of the link's documents start with this.
    pub fn document_prefix(&self) -> String {
        format!("{LINK_KEY_PREFIX}{}/", self.id)
    }

    pub fn has_deleted(&self, topic: &str) -> bool {
        self.deleted_topics.binary_search_by(|name| name.as_str().cmp(topic)).is_ok()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    Active,
    /// The link sends no request to the source.
    Paused,
    /// All its topics are promoted. The link only looks for later writes at the source.
    Promoted,
}

/// What an administrator sets. `broker/storage/link` interprets it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkSpec {
    pub bootstrap_servers: String,
    pub credentials: StoredCredentials,
    pub settings: BTreeMap<String, String>,
    /// The topic settings that follow the source's, and that clients therefore cannot change.
    pub followed_configs: Vec<String>,
}

/// The security settings for the source. No API returns them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredCredentials {
    /// The master key that encrypts `text`, if any.
    pub master_key_id: Option<String>,
    /// Empty if the source needs neither TLS nor authentication.
    pub text: String,
}

impl StoredCredentials {
    pub fn is_plain_text(&self) -> bool {
        self.master_key_id.is_none() && !self.text.is_empty()
    }
}

impl fmt::Debug for StoredCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredCredentials").field("master_key_id", &self.master_key_id).finish_non_exhaustive()
    }
}

/// What a topic that a link has created knows of its source. Times are wall-clock time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCopy {
    /// The [`Link::id`]. A promoted topic outlasts its link.
    pub link: u64,
    /// Zero if the source has no topic ids.
    pub source_id: TopicId,
    pub state: CopyState,
    /// Increases with each change of the state.
    pub version: i32,
    pub since_ms: i64,
    /// Why the copy has failed, or why its last promotion was cancelled.
    pub reason: Option<String>,
    /// The copy began at this time, or has committed all that was stable at the source by then.
    pub caught_up_ms: i64,
    /// The source's lowest `delete.retention.ms` since then.
    pub tombstone_retention_ms: i64,
    /// By partition: one past the last copied offset. Empty until the topic is promoted.
    pub promoted_ends: Vec<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyState {
    Copying,
    /// The source's history no longer continues the copy's.
    Failed,
    /// Copying has stopped for a comparison of the end offsets. It resumes if they differ.
    Promoting,
    /// Copying has ended, and the leaders abort the open transactions.
    Forcing,
    Promoted,
}

impl TopicCopy {
    pub fn is_read_only(&self) -> bool {
        self.state != CopyState::Promoted
    }
}

/// A copy in the state that a command was decided for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyRef {
    pub topic: TopicId,
    /// The [`TopicCopy::version`].
    pub version: i32,
}

/// A change of one link. It fails with `INVALID_UPDATE_VERSION` if a version that it names is not the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkCommand {
    Create {
        name: String,
        source_cluster_id: String,
        spec: LinkSpec,
    },
    /// A promoted link becomes active if its settings change.
    Alter {
        version: i32,
        spec: LinkSpec,
    },
    Pause,
    /// Also lets the failed copies try again.
    Resume,
    /// Fails while a copy is not promoted, unless `with_copies` deletes those.
    Delete {
        with_copies: bool,
    },
    /// Creates a read-only topic.
    AddCopy {
        version: i32,
        topic: NewTopic,
        source_id: TopicId,
        tombstone_retention_ms: i64,
    },
    /// Follows the partition count and the settings of the source's topic.
    UpdateCopy {
        copy: CopyRef,
        partitions: i32,
        configs: Vec<ConfigOp>,
        tombstone_retention_ms: i64,
    },
    /// Advances [`TopicCopy::caught_up_ms`] of those copies that still have their version.
    CaughtUp {
        copies: Vec<CopyRef>,
        at_ms: i64,
    },
    Fail {
        copy: CopyRef,
        reason: String,
    },
    /// Begins the promotion of all these topics, or of none.
    Promote {
        topics: Vec<TopicId>,
        is_forced: bool,
    },
    /// Returns from [`CopyState::Promoting`] to copying.
    CancelPromotion {
        copies: Vec<CopyRef>,
        reason: String,
    },
    /// Makes all these topics writable, or none. Each comes with its [`TopicCopy::promoted_ends`].
    FinishPromotion {
        copies: Vec<(CopyRef, Vec<i64>)>,
    },
    /// The ACLs and quotas that the source has now. `None` changes nothing.
    SetAccess {
        version: i32,
        acls: Option<Vec<Acl>>,
        quotas: Option<Vec<ClientQuota>>,
    },
    /// Deletes a topic that the source has deleted, unless its promotion has begun.
    DeleteCopy {
        copy: CopyRef,
    },
}
