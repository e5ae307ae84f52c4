//! Output structures that several operations share.

use std::collections::BTreeSet;

use millrace_aws_model::SmallText;
use millrace_aws_model::kinesis::{
    ChildShard, HashKeyRange, MetricsName, SequenceNumberRange, Shard, StreamMode, StreamModeDetails,
};
use millrace_client::position::Position;

use crate::stream::{self, FINAL_EPOCH, ShardId, Stream};

pub fn mode(stream: &Stream) -> StreamModeDetails {
    StreamModeDetails { stream_mode: if stream.on_demand { StreamMode::OnDemand } else { StreamMode::Provisioned } }
}

pub fn metrics(names: &BTreeSet<String>) -> Vec<MetricsName> {
    names.iter().filter_map(|name| MetricsName::parse(name)).collect()
}

fn shard_id(id: u32) -> String {
    ShardId(id).to_string()
}

fn hash_key_range(shard: &stream::Shard) -> HashKeyRange {
    HashKeyRange { starting_hash_key: shard.low.to_string(), ending_hash_key: shard.high.to_string() }
}

pub fn shard(stream: &Stream, shard: &stream::Shard) -> Shard {
    let start = Position { offset: shard.first_offset, epoch: Some(0) };
    let end = shard.end_offset().map(|offset| Position { offset, epoch: Some(FINAL_EPOCH) });

    Shard {
        shard_id: shard_id(shard.id),
        parent_shard_id: shard.parents.first().copied().map(shard_id),
        adjacent_parent_shard_id: shard.parents.get(1).copied().map(shard_id),
        hash_key_range: hash_key_range(shard),
        sequence_number_range: SequenceNumberRange {
            starting_sequence_number: SmallText::new(stream.sequence_before(shard.id, start)),
            ending_sequence_number: end.map(|end| SmallText::new(stream.sequence_before(shard.id, end))),
        },
    }
}

pub fn children(stream: &Stream, parent: u32) -> Vec<ChildShard> {
    let child = |shard: &stream::Shard| ChildShard {
        shard_id: shard_id(shard.id),
        parent_shards: shard.parents.iter().copied().map(shard_id).collect(),
        hash_key_range: hash_key_range(shard),
    };
    stream.shards.iter().filter(|shard| shard.parents.contains(&parent)).map(child).collect()
}
