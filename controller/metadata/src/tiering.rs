//! What the metadata knows of the bucket: which cluster owns it, and one head for each uploaded partition. The bucket
//! holds the rest; see `broker/storage/tiering/README.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::config::parse_bool;
use crate::ids::{NodeId, TopicId};
use crate::local_starts::LocalStarts;
use crate::tracked_map::TrackedMap;

/// The topic setting that uploads a topic.
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// The [`RemoteHead::version`] that an update expects of a partition without a head.
pub const NO_HEAD: u64 = 0;

/// Whether the settings of a topic have [`REMOTE_STORAGE_ENABLE`].
pub fn enables_tiering(settings: &BTreeMap<String, String>) -> bool {
    settings.get(REMOTE_STORAGE_ENABLE).and_then(|value| parse_bool(value)) == Some(true)
}

/// A period in which objects are written. Generations are ordered by age.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation {
    /// Increases with each restore of the cluster.
    pub incarnation: u32,
    /// 0 until the bucket is known to hold the claim.
    pub number: u32,
}

impl Generation {
    /// The oldest generation that is open while this is the newest. No head gains an object of an earlier one.
    pub fn oldest_open(self) -> Generation {
        Generation { number: self.number.saturating_sub(1).max(1), ..self }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    pub generation: Generation,
    /// Chosen at random by each process.
    pub writer: u64,
    pub counter: u32,
}

/// A range of bytes in an object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    pub object: ObjectId,
    pub offset: u32,
    pub len: u32,
    /// CRC32C of the range.
    pub checksum: u32,
}

/// The cluster's right to write to the bucket and to delete from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketClaim {
    /// The newest generation.
    pub generation: Generation,
    /// Random. The bucket has the same number, which distinguishes two clusters with one cluster id.
    pub token: u64,
    /// When the generation began, in ms since 1970.
    pub opened_ms: i64,
    /// The metadata is a copy or was rolled back, so the bucket may belong to another history. Nothing is uploaded,
    /// evicted or deleted until the cluster has claimed a new incarnation.
    pub is_rolled_back: bool,
}

impl BucketClaim {
    /// Whether a head may gain objects of `generation`.
    pub fn is_open(&self, generation: Generation) -> bool {
        !self.is_rolled_back && (self.generation.oldest_open()..=self.generation).contains(&generation)
    }
}

/// Distinguishes the copies of a cluster, which all have its claim. The bucket accepts one token per sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketLease {
    /// Counts the renewals of one claim, from 1.
    pub sequence: u64,
    /// Random, and new with each renewal.
    pub token: u64,
    pub holder: NodeId,
    /// The highest broker epoch at the renewal.
    pub last_broker_epoch: i64,
}

/// The uploaded offsets among which the bucket has lost records. No replica evicts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Damage {
    pub start: i64,
    /// Exclusive.
    pub end: i64,
}

impl Damage {
    /// The smallest range that contains both.
    #[must_use]
    pub fn union(self, other: Damage) -> Damage {
        Damage { start: self.start.min(other.start), end: self.end.max(other.end) }
    }
}

/// Replaces a partition's damage if that is `expected`, and otherwise adds to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DamageUpdate {
    pub topic: TopicId,
    pub partition: i32,
    pub expected: Option<Damage>,
    pub damage: Option<Damage>,
}

/// How far the uploaded part of a compacted partition is cleaned. Times are in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteCleaning {
    /// Below this offset each key occurs once.
    pub clean_end: i64,
    /// When the last pass began whose key map held all dirty keys.
    pub cleaned_ms: i64,
    /// The earliest delete horizon below `clean_end`.
    pub next_horizon_ms: i64,
    /// Every tombstone below this offset has expired in the bucket, so replicas may remove it too.
    pub expiry_offset: i64,
}

/// How a restored partition continues after [`RemoteHead::end`]. Its first leader appends this to its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestorePoint {
    /// A later manifest that has all batches below `end`. Without it those offsets stay unused.
    pub root: Option<Location>,
    pub end: i64,
}

/// The uploaded part of one partition. Times are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteHead {
    /// Changes with every new `root`, and is never reused.
    pub version: u64,
    /// The partition's log start offset. It never decreases.
    pub start: i64,
    /// One past the last uploaded offset. It never decreases.
    pub end: i64,
    /// The leader epoch of the batch before `end`.
    pub last_epoch: i32,
    /// The leader's log end offset when it created the head; see [`RemoteHead::log_start`].
    pub created_end: i64,
    /// The manifest. `None` exactly if `start` equals `end`.
    pub root: Option<Location>,
    /// The log start offset when the manifest was written.
    pub root_start: i64,
    /// The size of the uploaded batches from `root_start` on.
    pub bytes: u64,
    /// −1 if no batch has a timestamp.
    pub max_timestamp: i64,
    /// As `max_timestamp`, but a batch without one counts with the time of its upload.
    pub newest_ms: i64,
    /// When the manifest last moved out of all older objects that it shares with other data.
    pub refreshed_ms: i64,
    pub cleaning: RemoteCleaning,
    pub restore: Option<RestorePoint>,
}

impl RemoteHead {
    /// A head without uploaded batches.
    pub fn empty(version: u64, start: i64, now_ms: i64) -> RemoteHead {
        RemoteHead {
            version,
            start,
            end: start,
            last_epoch: -1,
            created_end: start,
            root: None,
            root_start: start,
            bytes: 0,
            max_timestamp: -1,
            newest_ms: -1,
            refreshed_ms: now_ms,
            cleaning: RemoteCleaning {
                clean_end: start,
                cleaned_ms: now_ms,
                next_horizon_ms: i64::MAX,
                expiry_offset: start,
            },
            restore: None,
        }
    }

    /// Deletes the records below `start`; ignores a lower value.
    pub fn advance_start(&mut self, start: i64) {
        self.start = self.start.max(start);

        if self.start >= self.end {
            // An upload that extends the dropped manifest must fail, because a sweep may delete its objects.
            let version = if self.root.is_some() { !self.version } else { self.version };
            let emptied = RemoteHead::empty(version, self.start, self.refreshed_ms);
            *self = RemoteHead { created_end: self.created_end, restore: self.restore, ..emptied };
        }

        self.restore = self.restore.filter(|restore| restore.end > self.end);
    }

    /// The log start offset of a replica whose own batches begin at `local_start`.
    ///
    /// A replica evicts only uploaded records. If it starts beyond `end` all the same, it deleted those records before
    /// this head existed, and the earlier ones count as deleted too. In any other case the metadata was rolled back,
    /// and the uploaded records stay.
    pub fn log_start(&self, local_start: i64) -> i64 {
        let was_deleted = local_start > self.end && (self.root.is_none() || local_start <= self.created_end);
        if was_deleted { local_start } else { self.start }
    }

    /// The manifests that a sweep must keep.
    pub fn roots(&self) -> impl Iterator<Item = Location> {
        self.root.into_iter().chain(self.restore.and_then(|restore| restore.root))
    }
}

/// A change of one head, by the leader if there is one. The controller ignores it unless the leader epoch and the version match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeadUpdate {
    pub topic: TopicId,
    pub partition: i32,
    pub leader_epoch: i32,
    /// The current version, or [`NO_HEAD`].
    pub expected: u64,
    /// `None` removes the head of a topic that is not uploaded.
    pub head: Option<RemoteHead>,
    /// The oldest generation of the objects that the head gains.
    pub generation: Option<Generation>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TieringCommand {
    /// Creates the claim, unless there is one.
    Begin,
    /// Replaces a rolled back claim.
    Reclaim {
        incarnation: u32,
    },
    /// Opens the generation that follows the newest, and so closes an earlier one.
    OpenGeneration {
        generation: Generation,
    },
    Commit {
        updates: Vec<HeadUpdate>,
    },
    /// Renews the lease, if `token` is still [`Tiering::newest_token`].
    Renew {
        token: u64,
    },
    /// Marks the claim as rolled back, under the same condition.
    Release {
        token: u64,
    },
    SetDamage {
        updates: Vec<DamageUpdate>,
    },
}

/// The part of the image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tiering {
    pub(crate) claim: Option<BucketClaim>,
    pub(crate) lease: Option<BucketLease>,
    damage: RedBlackTreeMapSync<(TopicId, i32), Damage>,
    local_starts: RedBlackTreeMapSync<(TopicId, i32), LocalStarts>,
    disabling: RedBlackTreeSetSync<TopicId>,
    pub(crate) heads: TrackedMap<(TopicId, i32), Arc<RemoteHead>>,
    /// The number of topics with [`REMOTE_STORAGE_ENABLE`].
    pub(crate) topic_count: usize,
}

impl Tiering {
    /// `None` until a broker has started with tiered storage.
    pub fn claim(&self) -> Option<BucketClaim> {
        self.claim
    }

    /// `None` until the first renewal under the current claim.
    pub fn lease(&self) -> Option<BucketLease> {
        self.lease
    }

    /// That of the lease, or else that of the claim.
    pub fn newest_token(&self) -> Option<u64> {
        self.lease.map(|lease| lease.token).or(self.claim.map(|claim| claim.token))
    }

    pub fn damage(&self, key: (TopicId, i32)) -> Option<Damage> {
        self.damage.get(&key).copied()
    }

    pub fn damaged(&self) -> impl Iterator<Item = (&(TopicId, i32), &Damage)> {
        self.damage.iter()
    }

    pub fn head(&self, key: (TopicId, i32)) -> Option<&Arc<RemoteHead>> {
        self.heads.get(&key)
    }

    pub fn heads(&self) -> impl Iterator<Item = (&(TopicId, i32), &Arc<RemoteHead>)> {
        self.heads.iter()
    }

    pub fn has_topics(&self) -> bool {
        self.topic_count > 0 || !self.disabling.is_empty()
    }

    /// Whether the topic's settings have turned tiering off, and it waits for its replicas to have the same records.
    pub fn is_disabling(&self, topic: &TopicId) -> bool {
        self.disabling.contains(topic)
    }

    pub fn disabling(&self) -> impl Iterator<Item = &TopicId> {
        self.disabling.iter()
    }

    pub fn local_starts(&self, key: (TopicId, i32)) -> &LocalStarts {
        self.local_starts.get(&key).unwrap_or(LocalStarts::NONE)
    }

    pub fn all_local_starts(&self) -> impl Iterator<Item = (&(TopicId, i32), &LocalStarts)> {
        self.local_starts.iter()
    }

    /// Whether tiering is being disabled, and `node` has reported that it lacks records which `other` keeps.
    pub fn lacks_records_of(&self, key: (TopicId, i32), node: NodeId, other: NodeId) -> bool {
        let starts = self.local_starts(key);
        let Some((own, others)) = starts.of(node).zip(starts.of(other)) else { return false };

        if starts.final_start.is_some() {
            self.missing_history(key, node) > self.missing_history(key, other)
        } else {
            self.is_disabling(&key.0) && own.offset > others.retained_offset.max(others.offset)
        }
    }

    /// The number of offsets that the replica has reported to have only in the bucket.
    pub fn missing_history(&self, key: (TopicId, i32), node: NodeId) -> i64 {
        let Some(start) = self.local_starts(key).of(node) else { return 0 };
        self.head(key).map_or(0, |head| start.offset.saturating_sub(head.start).max(0))
    }

    /// The partitions whose heads differ from those in `old`.
    pub fn changed_since<'a>(&'a self, old: &'a Tiering) -> impl Iterator<Item = (TopicId, i32)> {
        let written = self.heads.written_since(&old.heads).into_iter().copied();
        written.filter(|key| self.head(*key) != old.head(*key))
    }

    pub(crate) fn set_claim(&mut self, claim: BucketClaim) {
        if self.claim.is_some_and(|old| old.token != claim.token) {
            self.lease = None;
        }
        self.claim = Some(claim);
    }

    pub(crate) fn set_damage(&mut self, key: (TopicId, i32), damage: Option<Damage>) {
        match damage {
            Some(damage) if self.head(key).is_some() => self.damage.insert_mut(key, damage),
            _ => _ = self.damage.remove_mut(&key),
        }
    }

    pub(crate) fn set_local_starts(&mut self, key: (TopicId, i32), starts: &LocalStarts) {
        if starts != LocalStarts::NONE && self.head(key).is_some() {
            self.local_starts.insert_mut(key, starts.clone());
        } else {
            self.local_starts.remove_mut(&key);
        }
    }

    pub(crate) fn begin_disabling(&mut self, topic: TopicId) {
        self.disabling.insert_mut(topic);
    }

    pub(crate) fn end_disabling(&mut self, topic: &TopicId) {
        if self.disabling.remove_mut(topic) {
            self.clear_if_unused();
        }
    }

    pub(crate) fn remove_head(&mut self, key: (TopicId, i32)) {
        self.heads.remove(&key);
        self.local_starts.remove_mut(&key);
        self.damage.remove_mut(&key);
    }

    pub(crate) fn remove_heads(&mut self, topic: TopicId) {
        let keys: Vec<_> = self.heads.range((topic, 0)..=(topic, i32::MAX)).map(|(key, _)| *key).collect();
        for key in keys {
            self.remove_head(key);
        }
    }

    /// Counts a topic that no longer has [`REMOTE_STORAGE_ENABLE`].
    pub(crate) fn remove_topic(&mut self) {
        self.topic_count -= 1;
        self.clear_if_unused();
    }

    /// Internal topics are uploaded only as long as another topic is.
    fn clear_if_unused(&mut self) {
        if !self.has_topics() {
            self.local_starts = RedBlackTreeMapSync::default();
            self.heads = TrackedMap::default();
            self.damage = RedBlackTreeMapSync::default();
        }
    }
}
