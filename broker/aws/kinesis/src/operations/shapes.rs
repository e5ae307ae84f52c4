//! Output structures that several operations share.

use serde::{Deserialize, Serialize};

use crate::sequence::SequenceNumber;
use crate::stream::{self, ShardId, Stream};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Shard {
    pub shard_id: ShardId,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_shard_id: Option<ShardId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    adjacent_parent_shard_id: Option<ShardId>,
    hash_key_range: HashKeyRange,
    sequence_number_range: SequenceNumberRange,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HashKeyRange {
    starting_hash_key: String,
    ending_hash_key: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SequenceNumberRange {
    starting_sequence_number: SequenceNumber,
    #[serde(skip_serializing_if = "Option::is_none")]
    ending_sequence_number: Option<SequenceNumber>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChildShard {
    shard_id: ShardId,
    parent_shards: Vec<ShardId>,
    hash_key_range: HashKeyRange,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamModeDetails {
    stream_mode: StreamMode,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum StreamMode {
    Provisioned,
    OnDemand,
}

impl StreamModeDetails {
    pub fn of(stream: &Stream) -> StreamModeDetails {
        StreamModeDetails { stream_mode: if stream.on_demand { StreamMode::OnDemand } else { StreamMode::Provisioned } }
    }

    pub fn is_on_demand(self) -> bool {
        self.stream_mode == StreamMode::OnDemand
    }
}

fn hash_key_range(shard: &stream::Shard) -> HashKeyRange {
    HashKeyRange { starting_hash_key: shard.low.to_string(), ending_hash_key: shard.high.to_string() }
}

pub fn shard(stream: &Stream, shard: &stream::Shard) -> Shard {
    Shard {
        shard_id: ShardId(shard.id),
        parent_shard_id: shard.parents.first().copied().map(ShardId),
        adjacent_parent_shard_id: shard.parents.get(1).copied().map(ShardId),
        hash_key_range: hash_key_range(shard),
        sequence_number_range: SequenceNumberRange {
            starting_sequence_number: stream.sequence_before(shard, shard.first_offset),
            ending_sequence_number: shard.end_offset().map(|end| stream.sequence_before(shard, end)),
        },
    }
}

pub fn children(stream: &Stream, parent: u32) -> Vec<ChildShard> {
    let child = |shard: &stream::Shard| ChildShard {
        shard_id: ShardId(shard.id),
        parent_shards: shard.parents.iter().copied().map(ShardId).collect(),
        hash_key_range: hash_key_range(shard),
    };
    stream.shards.iter().filter(|shard| shard.parents.contains(&parent)).map(child).collect()
}
