//! Operations and replica moves: their progress, and starting, pausing, resuming and cancelling them.

use std::collections::HashMap;

use millrace_admin::error::Error;
use millrace_admin::operation_requests::{self, Change, DEFAULT_THROTTLE_MB, throttle_rate};
use millrace_admin::operations::{Operation, alter, operations, unknown};
use millrace_admin::placement::{Moving, Placement};
use millrace_admin::reassign::{cancel, moving};
use millrace_admin::replica_sizes::Sizes;
use millrace_client::{Client, TopicPartition};
use serde::Serialize;

use crate::context::Cx;
use crate::params::{Params, invalid};
use crate::reply::{Problem, Reply};
use crate::table::Table;

/// The page counts the other moves.
const MAX_SHOWN_MOVES: usize = 100;

#[derive(Serialize)]
struct OperationsPage<'a> {
    table: Table<OperationRow<'a>>,
    moves: Vec<MoveRow>,
    move_count: usize,
    moves_failure: Option<Problem>,
}

#[derive(Serialize)]
struct OperationRow<'a> {
    what: String,
    #[serde(flatten)]
    status: &'a Operation,
}

#[derive(Serialize)]
struct MoveRow {
    #[serde(flatten)]
    moving: Moving,
    /// Of the new replicas. `None` if no replica reports its size.
    copied_bytes: Option<u64>,
    total_bytes: Option<u64>,
    /// `None` if a Kafka tool started the move.
    operation: Option<i64>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let all = operations(&cx.client, None).await?;
    let rows = all.iter().map(|status| OperationRow { what: status.what(), status });
    let table = Table::new(rows.collect(), cx.params, "-id")?;

    let (moves, move_count, moves_failure) = match moves(&cx.client, &all).await {
        Ok((moves, count)) => (moves, count, None),
        Err(error) => (Vec::new(), 0, Some(Problem::of(&error))),
    };
    Reply::page("operations.html", OperationsPage { table, moves, move_count, moves_failure })
}

/// The first moves, and the number of all.
async fn moves(client: &Client, all: &[Operation]) -> Result<(Vec<MoveRow>, usize), Error> {
    let under_way = moving(client).await?;
    let count = under_way.len();
    if count == 0 {
        return Ok((Vec::new(), 0));
    }

    let owners = owners(client, all).await?;
    let sizes = Sizes::fetch(client).await?;
    let rows = under_way.into_iter().take(MAX_SHOWN_MOVES).map(|moving| {
        let (copied, total) = sizes.arrived(&[Placement { replicas: moving.adding.clone(), ..moving.then() }]);
        MoveRow {
            copied_bytes: (total > 0).then_some(copied),
            total_bytes: (total > 0).then_some(total),
            operation: owners.get(&(moving.topic.clone(), moving.partition)).copied(),
            moving,
        }
    });
    Ok((rows.collect(), count))
}

/// The operation that has begun to move each partition.
async fn owners(client: &Client, all: &[Operation]) -> Result<HashMap<TopicPartition, i64>, Error> {
    let mut owners = HashMap::new();
    for begun in all.iter().filter(|one| one.copies() && one.begun_ms.is_some() && !one.is_over()) {
        let left = operations(client, Some(begun.id)).await?.into_iter().flat_map(|one| one.left);
        owners.extend(left.map(|placed| ((placed.topic, placed.partition), begun.id)));
    }
    Ok(owners)
}

pub async fn change(cx: &Cx<'_>) -> Result<Reply, Error> {
    let id = cx.params.number("id")?.ok_or_else(|| invalid("id", "is missing"))?;
    let (change, done) = match cx.params.required("change")? {
        "pause" => (Change::Pause, "paused"),
        "resume" => (Change::Resume, "resumed"),
        "cancel" => (Change::Cancel, "cancelled"),
        _ => return Err(invalid("change", "must be pause, resume or cancel")),
    };

    alter(&cx.client, &operation_requests::change(id, change)).await.map_err(unknown)?;
    Reply::done("operations", &[], done)
}

fn partition(form: &Params) -> Result<TopicPartition, Error> {
    let index = form.number("partition")?.ok_or_else(|| invalid("partition", "is missing"))?;
    Ok((form.required("name")?.to_owned(), index))
}

/// Submits an operation, as `millrace reassign start` does. The cluster sets and removes the throttle.
pub async fn start_move(cx: &Cx<'_>) -> Result<Reply, Error> {
    let (topic, partition) = partition(cx.params)?;
    let ids = cx.params.required("replicas")?.split([',', ' ']).filter(|id| !id.is_empty());
    let replicas = ids.map(str::parse).collect::<Result<_, _>>();
    let replicas = replicas.map_err(|_| invalid("replicas", "must be broker ids, such as 2,3"))?;
    let rate = throttle_rate(cx.params.number("throttle")?.unwrap_or(DEFAULT_THROTTLE_MB));

    let request = operation_requests::rebalance(&[Placement { topic, partition, replicas }], 1, rate);
    alter(&cx.client, &request).await.map_err(unknown)?;
    Reply::done("operations", &[], "submitted")
}

/// For a move without an operation. An operation would start its own move again.
pub async fn cancel_move(cx: &Cx<'_>) -> Result<Reply, Error> {
    let key = partition(cx.params)?;
    let mut unwanted = moving(&cx.client).await?;
    unwanted.retain(|moving| moving.topic == key.0 && moving.partition == key.1);
    if unwanted.is_empty() {
        return Reply::done("operations", &[], "ended");
    }
    if let Some(id) = owners(&cx.client, &operations(&cx.client, None).await?).await?.get(&key) {
        return Err(Error::failed(format!("Operation {id} moves this partition."), "Cancel the operation instead."));
    }

    cancel(&cx.client, &unwanted).await?;
    Reply::done("operations", &[], "cancelled")
}
