//! What the console shows of a stream.

use millrace_frontend::cluster::parse;
use millrace_metadata::Image;

use crate::stream::{Shard, ShardId, Stream, document_key};

pub struct StreamSummary {
    pub created_ms: i64,
    pub on_demand: bool,
    /// Sorted by hash key.
    pub open_shards: Vec<ShardSummary>,
    pub closed_shards: usize,
}

pub struct ShardSummary {
    pub name: String,
    pub id: u32,
    pub parents: Vec<u32>,
    /// The hash key range, inclusive.
    pub low: u128,
    pub high: u128,
    pub partition: Option<i32>,
    pub first_offset: i64,
}

impl StreamSummary {
    pub fn of(image: &Image, name: &str) -> Option<StreamSummary> {
        let stream: Stream = parse(image.documents().get(&document_key(name))?).ok()?;
        let open_shards: Vec<_> = stream.open_shards().into_iter().map(summarize).collect();
        let closed_shards = stream.shards.len() - open_shards.len();
        Some(StreamSummary { created_ms: stream.created_ms, on_demand: stream.on_demand, open_shards, closed_shards })
    }
}

fn summarize(shard: &Shard) -> ShardSummary {
    let Shard { id, parents, low, high, partition, first_offset, .. } = shard.clone();
    ShardSummary { name: ShardId(id).to_string(), id, parents, low, high, partition, first_offset }
}
