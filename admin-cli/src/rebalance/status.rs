//! `millrace rebalance status` and `millrace rebalance cancel`.

use std::collections::BTreeSet;

use clap::Args;
use millrace_client::Client;
use millrace_wire::extensions::{AlterOperationsRequest, operation_action};
use serde::Serialize;

use crate::admin::operations::{alter, drained, exist, operations};
use crate::admin::placement::Moving;
use crate::admin::reassign::{cancel, moving};
use crate::admin::replica_sizes::Sizes;
use crate::admin::throttle;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};
use crate::terminal::DryRun;

/// Show the progress of moving partitions.
#[derive(Debug, Args)]
pub struct Status {}

/// A moving partition.
#[derive(Debug, Serialize)]
pub struct Progress {
    #[serde(flatten)]
    moving: Moving,
    /// Size of a full replica, and of the slowest new one, in bytes; null if not reported.
    bytes: Option<u64>,
    copied_bytes: Option<u64>,
}

impl Row for Progress {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |progress| progress.moving.topic.clone());
        columns.number("PARTITION", |progress| progress.moving.partition);
        columns.text("TO", |progress| progress.moving.adding.clone());
        columns.text("FROM", |progress| progress.moving.removing.clone());
        columns.number("COPIED", |progress| progress.copied_bytes.map(Cell::bytes));
        columns.number("OF", |progress| progress.bytes.map(Cell::bytes));
    }

    fn name(&self) -> String {
        self.moving.name()
    }
}

impl Subcommand for Status {
    type Output = Vec<Progress>;

    const EXAMPLES: &'static [Example] = &[example("millrace rebalance status")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Progress>, Error> {
        let client = cx.cluster().await?;
        let under_way = moving(client).await?;
        if under_way.is_empty() {
            return Ok(Vec::new());
        }

        let sizes = Sizes::fetch(client).await?;
        let progress = |moving: Moving| {
            let key = (moving.topic.clone(), moving.partition);
            let size = |id: &i32| sizes.of(&key, *id);
            let bytes = moving.replicas.iter().filter_map(size).max();
            let copied_bytes = moving.adding.iter().filter_map(size).min();
            Progress { bytes, copied_bytes, moving }
        };
        Ok(under_way.into_iter().map(progress).collect())
    }
}

/// Cancel moves in progress, keep the original replicas, and remove the moves' throttles.
///
/// Drains continue with their throttles. Use `millrace operation cancel` to stop them.
#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Cancelled {
    dry_run: bool,
    /// Operations that were cancelled.
    operations: Vec<i64>,
    reassignments: Vec<Moving>,
    /// Topics that were throttled.
    throttled_topics: Vec<String>,
}

impl Render for Cancelled {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be " } else { "" };
        for id in &self.operations {
            page.line(format_args!("operation {id} {would}cancelled"));
        }
        page.line(format_args!("{} reassignment(s) {would}cancelled", self.reassignments.len()));
        if !self.throttled_topics.is_empty() {
            page.line(format_args!("replication throttles {would}removed: {}", self.throttled_topics.join(", ")));
        }
    }

    fn names(&self) -> Vec<String> {
        self.reassignments.iter().map(Row::name).collect()
    }
}

/// Lists the reassignments that are not part of a drain.
async fn non_drain_moves(client: &Client) -> Result<Vec<Moving>, Error> {
    let mut all = moving(client).await?;
    let drained = drained(client).await?;
    all.retain(|moving| !moving.removing.iter().any(|broker| drained.contains(broker)));
    Ok(all)
}

impl Subcommand for Cancel {
    type Output = Cancelled;

    const EXAMPLES: &'static [Example] = &[example("millrace rebalance cancel")];

    async fn run(self, cx: &mut Cx) -> Result<Cancelled, Error> {
        let client = cx.cluster().await?;
        let dry_run = self.only.dry_run;
        let reassignments = non_drain_moves(client).await?;
        let has_operations = exist(client).await?;
        let open = if has_operations { operations(client, None).await? } else { Vec::new() };
        let open = open.into_iter().filter(|operation| !operation.is_over());
        let open: Vec<i64> =
            open.filter(|operation| operation.kind == "rebalance").map(|operation| operation.id).collect();

        // An operation removes its own throttle, so any other is the operator's.
        let limited = if has_operations { BTreeSet::new() } else { throttle::limited(client).await? };
        if !dry_run {
            // Cancel the newest first, so that cancelling one does not start the next.
            for id in open.iter().rev() {
                let action = operation_action::CANCEL;
                alter(client, &AlterOperationsRequest { action, number: *id, ..Default::default() }).await?;
            }

            // Reassignments made without an operation.
            let left = non_drain_moves(client).await?;
            if !left.is_empty() {
                cancel(client, &left).await?;
            }

            if !limited.is_empty() {
                throttle::lift(client, &limited, true).await?;
            }
        }

        let throttled_topics = limited.into_iter().collect();
        Ok(Cancelled { dry_run, operations: open, reassignments, throttled_topics })
    }
}
