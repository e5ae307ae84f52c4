//! `millrace group list`.

use clap::Args;
use futures::StreamExt;
use millrace_admin::deadline::Deadline;
use millrace_admin::groups::{GroupLag, Listing, lags};
use millrace_admin::health::Health;
use millrace_admin::text::duration;
use millrace_client::{Broker, Client};
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Format, Row};
use crate::timestamp::now_ms;

/// Groups that are described at the same time.
const CONCURRENT_GROUPS: usize = 16;

/// List groups, KCL applications and event source mappings with their member counts and lag.
#[derive(Debug, Args)]
pub struct List {}

/// A listed group. Fields that the cluster does not report are empty.
#[derive(Debug, Serialize)]
pub struct Listed {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    protocol: String,
    state: String,
    /// The coordinator's broker ID.
    coordinator: i32,
    /// Null if the group cannot be described.
    members: Option<usize>,
    /// The total lag; null if the group has no offsets, or if any lag is unknown.
    lag: Option<i64>,
    /// The age of the oldest unread record; null in the same cases.
    behind_ms: Option<i64>,
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("GROUP", |group| group.name.clone());
        columns.text("TYPE", |group| group.kind.clone());
        columns.text("PROTOCOL", |group| group.protocol.clone());
        columns.text("STATE", |group| group.state.clone());
        columns.number("MEMBERS", |group| group.members);
        columns.number("LAG", |group| group.lag);
        columns.text("BEHIND BY", |group| group.behind_ms.filter(|_| group.lag > Some(0)).map(duration));
        columns.number("COORDINATOR", |group| group.coordinator).wide();
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace group list")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let names_only = cx.format() == Format::Name;
        let client = cx.cluster().await?;
        let health = Health::fetch(client).await?;
        let deadline = health.incident_deadline();
        let lags = lags(client, deadline).await?;

        let coordinators = if names_only { Vec::new() } else { health.responsive_brokers() };
        let rows = lags.groups.into_iter().map(|group| row(client, &coordinators, group, deadline));
        let rows = futures::stream::iter(rows).buffered(CONCURRENT_GROUPS).collect().await;

        cx.warn_if_stale(&health);
        for error in &lags.unmeasured {
            cx.warn(error);
        }
        for error in &lags.errors {
            cx.report_error(error);
        }
        Ok(rows)
    }
}

/// Counts the members if the group's coordinator is among `coordinators`.
async fn row(client: &Client, coordinators: &[Broker], group: GroupLag, deadline: Deadline) -> Listed {
    let Listing { name, kind, protocol, state } = group.listing;
    let mut members = group.owners;
    if let Some(coordinator) = coordinators.iter().find(|broker| broker.id == group.coordinator)
        && members.is_none()
    {
        members = deadline.run(client.describe_group(coordinator, &name)).await.ok().map(|group| group.members.len());
    }

    let lag = group.total.map(|lag| lag.records);
    let behind_ms = group.total.and_then(|lag| lag.age_ms(now_ms()));
    Listed { name, kind, protocol, state, coordinator: group.coordinator, members, lag, behind_ms }
}
