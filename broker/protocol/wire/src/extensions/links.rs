//! The messages of links. Times are in ms since 1970. Times and offsets are -1 where there is none.

use bytes::Bytes;
use millrace_schema::structure;

structure! {
    /// A setting of a link, or of its connection to the source.
    LinkProperty {
        key: String,
        /// Null restores the default.
        value: Option<String>,
    }
}

structure! {
    /// Something that a link does not copy, or that an operator should know.
    LinkFinding {
        /// False for a warning.
        is_problem: bool,
        what: String,
        /// What the operator can do. A second line has a command.
        remedy: String,
    }
}

/// Values of [`AlterLinksRequest::action`].
pub mod link_action {
    pub const CREATE: i8 = 0;
    pub const ALTER: i8 = 1;
    pub const PAUSE: i8 = 2;
    pub const RESUME: i8 = 3;
    pub const DELETE: i8 = 4;
    /// Begins a promotion. [`super::DescribeLinksRequest`] shows its outcome.
    pub const PROMOTE: i8 = 5;
    /// Copies the offsets of groups for the last time. Fails with `OFFSET_NOT_AVAILABLE` while one must wait.
    pub const MOVE_GROUPS: i8 = 6;
    /// Lets moved groups follow the source again.
    pub const RETURN_GROUPS: i8 = 7;
    /// Reports equal keys in one topic. Each setting has a partition, and the offset before which it was compared.
    /// A space and the partition's earlier [`super::CopiedPartition::unproven_tail_id`] may follow.
    pub const CONFIRM_KEYS: i8 = 8;
}

structure! {
    /// Changes one link.
    AlterLinksRequest {
        /// One of [`link_action`].
        action: i8,
        name: String,
        /// The source's address and security settings. They change only together; empty keeps them.
        connection: Vec<LinkProperty>,
        settings: Vec<LinkProperty>,
        /// The topics or groups of `PROMOTE` and the later actions.
        topics: Vec<String>,
        /// `PROMOTE` does not compare with the source, and `DELETE` also deletes the topics that are not promoted.
        /// `MOVE_GROUPS` keeps the higher offsets of this cluster.
        is_forced: bool,
        /// Checks the change, and applies nothing.
        validate_only: bool,
    }
}

structure! {
    /// The response to [`AlterLinksRequest`].
    AlterLinksResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
    }
}

structure! {
    /// Asks a broker what a link with these settings would do. It changes nothing.
    CheckLinkRequest {
        connection: Vec<LinkProperty>,
        settings: Vec<LinkProperty>,
    }
}

structure! {
    /// The response to [`CheckLinkRequest`]. The counts cover what the link would copy.
    CheckLinkResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        source_cluster_id: String,
        brokers: i32,
        topics: i32,
        partitions: i32,
        groups: i32,
        /// Of one replica; -1 if it is unknown.
        bytes: i64,
        /// The time of the first copy, from the rate of a short sample.
        estimate_ms: i64,
        findings: Vec<LinkFinding>,
    }
}

/// Values of [`LinkDescription::state`] and [`CopyDescription::state`].
pub mod link_state {
    pub const ACTIVE: &str = "active";
    pub const PAUSED: &str = "paused";
    pub const COPYING: &str = "copying";
    pub const FAILED: &str = "failed";
    pub const PROMOTING: &str = "promoting";
    pub const PROMOTED: &str = "promoted";
}

structure! {
    /// Asks a broker for the links, and for the copied partitions that it leads.
    DescribeLinksRequest {
        /// Null for all.
        name: Option<String>,
    }
}

structure! {
    /// A transaction of the source in a copied partition.
    CopiedTransaction {
        /// The source's id.
        producer_id: i64,
        first_offset: i64,
    }
}

structure! {
    /// A copied partition, as its leader sees it.
    CopiedPartition {
        index: i32,
        leader_epoch: i32,
        log_start_offset: i64,
        last_stable_offset: i64,
        high_watermark: i64,
        log_end_offset: i64,
        /// One past the last copied offset of a promoted topic.
        promoted_end_offset: i64,
        /// The source's offsets as of `source_seen_ms`.
        source_start_offset: i64,
        source_stable_offset: i64,
        source_end_offset: i64,
        source_seen_ms: i64,
        /// Why the last attempt to copy failed.
        error: Option<String>,
        /// The transactions that a promotion of this broker has aborted.
        aborted: Vec<CopiedTransaction>,
        /// The transactions whose marker is not copied yet. A forced promotion aborts them.
        open: Vec<CopiedTransaction>,
        /// The copy has failed, or its leader has yet to see that the source continues it. The source may then have
        /// other records at its offsets.
        is_unverified: bool as 0,
        /// The source's leader epoch in which the leader has seen that. A later leader may have other records.
        verified_source_epoch: i32 as 1 = -1,
        /// How long ago the leader sent the last fetch that has shown it. The source may have been restored since.
        verified_age_ms: i64 as 2,
        /// Not 0 if the source has compacted the batch that the leader compared, until the keys are found equal. Each
        /// such comparison has a new id.
        unproven_tail_id: i64 as 3,
    }
}

structure! {
    /// A topic that a link has created.
    CopyDescription {
        name: String,
        state: String,
        since_ms: i64,
        /// Why the copy has failed, or why its last promotion was cancelled.
        reason: Option<String>,
        partition_count: i32,
        partitions: Vec<CopiedPartition>,
    }
}

structure! {
    /// A link, without its credentials.
    LinkDescription {
        name: String,
        state: String,
        bootstrap_servers: String,
        source_cluster_id: String,
        created_ms: i64,
        settings: Vec<LinkProperty>,
        /// What this broker has copied since it started.
        copied_bytes: i64,
        /// The broker that follows the source's topics and groups. The others report what it has stored.
        coordinator: i32,
        /// When it last began a round that saw all topics of the source.
        refreshed_ms: i64,
        /// The groups whose offsets it copies.
        groups: i32,
        /// Some of those that have members at the source.
        active_groups: Vec<String>,
        findings: Vec<LinkFinding>,
        topics: Vec<CopyDescription>,
    }
}

structure! {
    /// The response to [`DescribeLinksRequest`].
    DescribeLinksResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// The index of the broker's metadata.
        metadata_index: i64,
        links: Vec<LinkDescription>,
    }
}

structure! {
    /// Reads the source of a copied partition with the link's credentials, for a comparison.
    ReadLinkRequest {
        topic: String,
        partition: i32,
        /// A lower offset than the source's first reads from that one.
        offset: i64,
    }
}

structure! {
    /// The response to [`ReadLinkRequest`].
    ReadLinkResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        log_start_offset: i64,
        last_stable_offset: i64,
        high_watermark: i64,
        /// Whole batches of format 2 below the last stable offset, with markers and aborted batches.
        records: Bytes,
    }
}

structure! {
    /// Asks a link's coordinator how this cluster differs from the source. Other brokers return the stored result.
    CompareLinkRequest {
        name: String,
        /// How long to wait for a new comparison. The response has the last one after that.
        max_wait_ms: i32,
    }
}

structure! {
    /// Something that the source has, and this cluster lacks or has differently.
    LinkDifference {
        /// `problem`, `warning`, or `note` for ordinary lag.
        severity: String,
        /// `source`, `topic`, `records`, `keys`, `group`, `settings`, `acl` or `quota`.
        kind: String,
        /// Empty if it concerns all of its kind.
        name: String,
        /// The copy that it concerns.
        topic: Option<String>,
        what: String,
        remedy: String,
        command: Option<String>,
    }
}

structure! {
    /// The response to [`CompareLinkRequest`].
    CompareLinkResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// Whether the comparison began after the request had arrived.
        is_fresh: bool,
        differences: Vec<LinkDifference>,
        /// The differences at the time of each forced promotion.
        left_behind: Vec<LinkDifference>,
    }
}

structure! {
    /// The clusters through which links have copied an ACL, a quota, a topic or a group's settings.
    CopyOrigin {
        item: String,
        cluster_ids: Vec<String>,
    }
}

structure! {
    /// A tagged field of the responses to DescribeAcls, DescribeClientQuotas and DescribeConfigs, if the request has
    /// [`super::Details`]. It lets a link leave out what has come from its own cluster.
    CopyOrigins {
        origins: Vec<CopyOrigin>,
    }
}
