//! Reads lease tables as KCL applications: which worker has which shard, and how far it has come.

use std::collections::{BTreeMap, BTreeSet};

use millrace_kinesis::{Run, ShardId, Shards};
use millrace_leases::{EncodedItem, LeaseCoordinator, PARTITION, TableItems, Value};
use millrace_metadata::{ErrorCode, Image};
use millrace_wire::extensions::{AwsConsumer, ShardPosition, consumer_kind};

const LEASE_KEY: &str = "leaseKey";
const SHARD_END: &str = "SHARD_END";
const TRIM_HORIZON: &str = "TRIM_HORIZON";
const UNKNOWN: i64 = -1;

struct Lease {
    /// Only an application with several streams names them.
    stream: Option<String>,
    shard: ShardId,
    owner: Option<String>,
    checkpoint: String,
}

impl Lease {
    /// `None` for the other items that KCL 3 keeps in the table.
    fn of(item: &EncodedItem) -> Option<Lease> {
        let item = item.decode().ok()?;
        let text = |name: &str| item.get(name).and_then(Value::as_text);
        Some(Lease {
            // `account:name:creation time`
            stream: text("streamName").and_then(|id| id.split(':').nth(1)).map(str::to_owned),
            shard: ShardId::parse(text("shardId").or(text(LEASE_KEY))?)?,
            owner: text("leaseOwner").map(str::to_owned),
            checkpoint: text("checkpoint")?.to_owned(),
        })
    }
}

/// Those whose name passes `is_wanted`.
///
/// # Errors
/// This broker does not lead the lease tables, or is loading them.
pub fn applications(
    image: &Image,
    leases: &LeaseCoordinator,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<AwsConsumer>, ErrorCode> {
    let Some(state) = image.lease_topic().and_then(|topic| topic.partition(PARTITION)) else { return Ok(Vec::new()) };
    let tables = leases.items(|table, key| key == LEASE_KEY && is_wanted(table))?;
    if tables.is_empty() {
        return Ok(Vec::new());
    }

    let streams: BTreeMap<&str, Shards> = Shards::all(image).collect();
    let describe = |table: TableItems| AwsConsumer {
        shards: positions(&streams, &table),
        name: table.name,
        kind: consumer_kind::KCL.to_owned(),
        coordinator: state.leader,
        error: table.is_full.then(|| "the lease table is full".to_owned()),
        is_enabled: true,
        ..Default::default()
    };
    Ok(tables.into_iter().map(describe).collect())
}

fn positions(streams: &BTreeMap<&str, Shards>, table: &TableItems) -> Vec<ShardPosition> {
    let mut by_stream: BTreeMap<Option<String>, Vec<Lease>> = BTreeMap::new();
    for lease in table.items.iter().filter_map(Lease::of) {
        by_stream.entry(lease.stream.clone()).or_default().push(lease);
    }

    let mut all = Vec::new();
    for (named, leases) in &by_stream {
        let name = named.as_deref().or_else(|| identify(streams, &table.name, leases));
        let shards = name.and_then(|name| streams.get(name));
        all.extend(leases.iter().map(|lease| leased(name, shards, lease)));

        // The KCL leases a shard only after its parents, but its records are part of the lag before that.
        let unfinished = leases.iter().filter(|lease| lease.checkpoint != SHARD_END).map(|lease| lease.shard);
        let with_lease: BTreeSet<u32> = leases.iter().map(|lease| lease.shard.0).collect();
        let descendants = shards.map(|shards| shards.descendants(unfinished)).unwrap_or_default();
        let waiting = descendants.into_iter().filter(|run| run.shard.is_some_and(|id| !with_lease.contains(&id.0)));
        all.extend(waiting.map(|run| unread(name, run)));
    }
    all
}

/// A lease does not name its stream, but a checkpoint's sequence number belongs to one. Before the first checkpoint, and
/// for older streams that were created in the same second, the fan-out consumer of the application's name decides.
fn identify<'a>(streams: &BTreeMap<&'a str, Shards>, application: &str, leases: &[Lease]) -> Option<&'a str> {
    let numbered = leases.iter().find(|lease| lease.checkpoint.starts_with(|c: char| c.is_ascii_digit()));
    let fits =
        |shards: &Shards| numbered.is_none_or(|lease| shards.parse_sequence(lease.shard, &lease.checkpoint).is_some());

    let mut candidates: Vec<_> = streams.iter().filter(|(_, shards)| fits(shards)).collect();
    if numbered.is_none() || candidates.len() > 1 {
        candidates.retain(|(_, shards)| shards.has_consumer(application));
    }
    if let [(name, _)] = candidates[..] { Some(name) } else { None }
}

fn unread(stream: Option<&str>, run: Run) -> ShardPosition {
    ShardPosition {
        topic: stream.map(str::to_owned),
        shard: run.shard.map(|id| id.to_string()),
        partition: run.partition,
        owner: None,
        offset: run.first_offset,
        end_offset: run.end_offset.unwrap_or(UNKNOWN),
        is_finished: false,
    }
}

fn leased(stream: Option<&str>, shards: Option<&Shards>, lease: &Lease) -> ShardPosition {
    let unknown = Run { shard: Some(lease.shard), partition: -1, first_offset: UNKNOWN, end_offset: None };
    let run = shards.and_then(|shards| shards.run(lease.shard)).unwrap_or(unknown);
    let offset = match lease.checkpoint.as_str() {
        TRIM_HORIZON => Some(run.first_offset),
        SHARD_END => run.end_offset,
        // LATEST and AT_TIMESTAMP have no offset until the first checkpoint.
        other => shards.and_then(|shards| shards.parse_sequence(lease.shard, other)).map(|number| number.offset(true)),
    };

    ShardPosition {
        owner: lease.owner.clone(),
        offset: offset.unwrap_or(UNKNOWN),
        is_finished: lease.checkpoint == SHARD_END,
        ..unread(stream, run)
    }
}
