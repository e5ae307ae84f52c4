//! The stored description of a stream. Field names are a stored format.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use millrace_aws::tags::Tags;
use millrace_aws_model::kinesis::StreamStatus;
use millrace_client::position::Position;
use millrace_frontend::cluster::RETENTION_CONFIG;
use millrace_metadata::Image;
use millrace_metadata::command::Layout;
use millrace_metadata::document::OpenShard;
use serde::{Deserialize, Serialize};

use crate::sequence::SequenceNumber;

pub const KEY_PREFIX: &str = millrace_metadata::document::KINESIS_KEY_PREFIX;
/// The most that UpdateMaxRecordSize allows, and the most that one call carries.
pub const MAX_RECORD_BYTES: usize = 10 << 20;
/// Open shards per stream.
pub const MAX_SHARDS: usize = 10_000;

pub const DEFAULT_MAX_RECORD_KIB: usize = 1024;

/// Above every leader epoch. The ending sequence number of a shard has it.
pub const FINAL_EPOCH: i32 = i32::MAX;

/// The key of a stream's document.
pub fn document_key(name: &str) -> String {
    format!("{KEY_PREFIX}{name}")
}

/// `None` if a Kafka client has removed the limit.
pub fn retention_ms(image: &Image, name: &str) -> Option<i64> {
    image.topic_config(name)?.get(RETENTION_CONFIG)?.trim().parse().ok().filter(|ms| *ms >= 0)
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Stream {
    pub created_ms: i64,
    pub on_demand: bool,
    pub max_record_kib: usize,
    pub tags: Tags,
    pub shard_metrics: BTreeSet<String>,
    /// By name.
    pub consumers: BTreeMap<String, Consumer>,
    /// Sorted by id.
    pub shards: Vec<Shard>,
    /// The shards that open once the ends of their ancestors are known.
    pub pending: Vec<Shard>,
    /// By partition: the end offset of its last closed shard, or 0.
    pub partition_ends: Vec<i64>,
    /// From `millrace.version` 13 on, like the policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms_key_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// Part of the sequence numbers of a stream that was created at `millrace.version` 14 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence_tag: Option<u16>,
    /// From `millrace.version` 22 on. Sequence numbers then have leader epochs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// The principal whom the document is charged to. From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

/// What keeps a truncation and a longer retention from changing the past.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct History {
    /// By partition: the leader epoch of its entry in [`Stream::partition_ends`], unless that is from before the upgrade.
    pub end_epochs: BTreeMap<i32, i32>,
    /// The topic's retention when `expired_ms` was stored.
    pub retention_ms: Option<i64>,
    /// Older records have expired under an earlier retention.
    pub expired_ms: i64,
    /// For each shard whose ancestors have taken records after a restore: its partition's leader epoch at its opening.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub opening_epochs: BTreeMap<u32, i32>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Consumer {
    pub created_ms: i64,
    pub tags: Tags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
}

/// A run of offsets in one partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Shard {
    pub id: u32,
    pub parents: Vec<u32>,
    /// The hash key range, inclusive.
    pub low: u128,
    pub high: u128,
    /// `None` for an intermediate shard of UpdateShardCount, which is closed from the start.
    pub partition: Option<i32>,
    pub first_offset: i64,
    pub opened_ms: i64,
    pub state: State,
    /// Of a shard from before [`Stream::history`]: the last leader epoch whose records have sequence numbers without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_plain_epoch: Option<i32>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    #[default]
    Open,
    /// Takes no more records. Its end is not known yet, so reads wait too.
    Closing,
    Closed {
        end_offset: i64,
        at_ms: i64,
    },
}

impl Shard {
    pub fn end_offset(&self) -> Option<i64> {
        if let State::Closed { end_offset, .. } = self.state { Some(end_offset) } else { None }
    }

    /// `i64::MAX` unless the shard is closed.
    pub fn closed_ms(&self) -> i64 {
        if let State::Closed { at_ms, .. } = self.state { at_ms } else { i64::MAX }
    }
}

impl Stream {
    pub fn shard(&self, id: u32) -> Option<&Shard> {
        self.shards.get(self.shards.binary_search_by_key(&id, |shard| shard.id).ok()?)
    }

    /// The open and closing shards, sorted by hash key. They cover all keys.
    pub fn open_shards(&self) -> Vec<&Shard> {
        let mut open: Vec<_> = self.shards.iter().filter(|shard| shard.end_offset().is_none()).collect();
        open.sort_by_key(|shard| shard.low);
        open
    }

    pub fn status(&self) -> StreamStatus {
        if self.pending.is_empty() { StreamStatus::Active } else { StreamStatus::Updating }
    }

    pub fn sequence_before(&self, shard: u32, position: Position) -> SequenceNumber {
        self.qualify(SequenceNumber::before(self.created_ms, shard, position.offset), shard, position.epoch)
    }

    /// `record` has the epoch of the record's batch.
    pub fn sequence_of(&self, shard: u32, record: Position) -> SequenceNumber {
        self.qualify(SequenceNumber::of_record(self.created_ms, shard, record.offset), shard, record.epoch)
    }

    fn qualify(&self, number: SequenceNumber, shard: u32, epoch: Option<i32>) -> SequenceNumber {
        let has_epoch = self.history.is_some() && epoch > self.shard(shard).and_then(|shard| shard.last_plain_epoch);
        number.tagged(self.sequence_tag.unwrap_or(0)).in_epoch(epoch.filter(|_| has_epoch))
    }

    /// `None` unless the text is a sequence number of this shard.
    pub fn parse_sequence(&self, shard: u32, text: &str) -> Option<SequenceNumber> {
        let own = self.sequence_before(shard, Position::default());
        SequenceNumber::parse(text).filter(|number| number.shares_shard_with(own))
    }

    /// Older records have expired. A new `retention_ms` of the topic applies once the history has it, so that the horizon
    /// never moves back.
    pub fn horizon_at(&self, now_ms: i64, retention_ms: Option<i64>) -> i64 {
        let history = self.history.as_ref();
        let retention_ms = history.map_or(retention_ms, |history| history.retention_ms);
        // A horizon in the future comes from a wrong clock.
        let stored = history.map(|history| history.expired_ms).filter(|expired_ms| *expired_ms <= now_ms);

        retention_ms.map_or(0, |retention| now_ms.saturating_sub(retention)).max(stored.unwrap_or(0))
    }

    /// The topic's partitions. A pending shard's partition is already open for Kafka producers.
    pub fn layout(&self) -> Layout {
        let mut shards = vec![OpenShard { id: None, first_offset: 0 }; self.partition_ends.len()];
        for shard in self.shards.iter().chain(&self.pending).filter(|shard| shard.state == State::Open) {
            if let Some(slot) = shard.partition.and_then(|partition| shards.get_mut(partition as usize)) {
                *slot = OpenShard { id: i32::try_from(shard.id).ok(), first_offset: shard.first_offset };
            }
        }
        Layout { partitions: i32::try_from(shards.len()).unwrap_or(i32::MAX), shards, fenced: Vec::new() }
    }
}

/// Is written as `shardId-` and 12 digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardId(pub u32);

impl ShardId {
    /// Also accepts `shardId-0` and `shard-0`, as AWS does.
    pub fn parse(text: &str) -> Option<ShardId> {
        text.split_once('-')?.1.parse().ok().map(ShardId)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shardId-{:012}", self.0)
    }
}
