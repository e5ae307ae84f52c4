//! Kinesis streams and their shards. A user sees a stream if they may describe its topic.

use std::collections::BTreeSet;

use millrace_admin::doctor::{SHARD_WINDOW_MINUTES, is_hot_shard};
use millrace_admin::error::Error;
use millrace_admin::topics::recent;
use millrace_client::name_of;
use serde::Serialize;

use crate::context::Cx;
use crate::host::Shard;
use crate::reply::Reply;
use crate::table::{Table, TablePage};

#[derive(Serialize)]
struct StreamRow<'a> {
    name: &'a str,
    shards: usize,
    on_demand: bool,
    created_ms: i64,
}

#[derive(Serialize)]
struct StreamPage<'a> {
    /// Records of the last `minutes`. `None` if those of a shard are unknown.
    total: Option<i64>,
    minutes: i64,
    closed: usize,
    table: Table<&'a ShardRow<'a>>,
    shards: &'a [ShardRow<'a>],
}

#[derive(Serialize)]
struct ShardRow<'a> {
    name: &'a str,
    id: u32,
    parents: &'a [u32],
    partition: Option<i32>,
    /// The lowest and the highest hash key.
    keys: [String; 2],
    /// In percent of all hash keys.
    start: f64,
    width: f64,
    records: Option<i64>,
    is_hot: bool,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let metadata = cx.client.metadata(None).await?;
    let visible: BTreeSet<_> = metadata.topics.iter().map(name_of).collect();
    let rows = visible.into_iter().filter_map(|name| {
        let stream = cx.host.data_stream(name)?;
        let shards = stream.open_shards.len();
        Some(StreamRow { name, shards, on_demand: stream.on_demand, created_ms: stream.created_ms })
    });
    Reply::page("streams.html", TablePage { table: Table::new(rows.collect(), cx.params, "name")? })
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let metadata = cx.client.topics(&[name.to_owned()]).await?;
    let stream = cx.host.data_stream(name);
    let stream = stream.ok_or_else(|| Error::failed(format!("Topic {name} is not a Kinesis stream."), ""))?;
    let recent = recent(&cx.client, &metadata, SHARD_WINDOW_MINUTES * 60_000).await?;
    let received = |shard: &Shard| {
        let range = shard.partition.and_then(|partition| recent.get(&(name.to_owned(), partition)));
        range.map(|range| (range.end - shard.first_offset.max(range.start)).max(0))
    };
    let open = &stream.open_shards;
    let known: Vec<_> = open.iter().filter_map(received).collect();
    let total = known.iter().sum();
    let percent = |key: u128| key as f64 / u128::MAX as f64 * 100.0;

    let shards = open.iter().map(|shard| ShardRow {
        name: &shard.name,
        id: shard.id,
        parents: &shard.parents,
        partition: shard.partition,
        keys: [shard.low.to_string(), shard.high.to_string()],
        start: percent(shard.low),
        width: percent(shard.high.saturating_sub(shard.low)),
        records: received(shard),
        is_hot: received(shard).is_some_and(|records| is_hot_shard(records, total, known.len())),
    });
    let shards: Vec<_> = shards.collect();

    let page = StreamPage {
        total: (known.len() == open.len()).then_some(total),
        minutes: SHARD_WINDOW_MINUTES,
        closed: stream.closed_shards,
        table: Table::new(shards.iter().collect(), cx.params, "start")?,
        shards: &shards,
    };
    Reply::page("stream.html", page)
}
