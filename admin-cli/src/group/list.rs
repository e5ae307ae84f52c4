//! `millrace group list`.

use clap::Args;
use futures::StreamExt;
use millrace_admin::groups::{Listing, OFFSETS_TOPIC as OFFSETS, aws, leaderless_partitions, list};
use millrace_client::{Broker, Client};
use serde::Serialize;

use super::describe::{Described, describe};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Format, Row};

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
}

impl Listed {
    fn of_consumer(consumer: aws::Consumer) -> Listed {
        let members = Some(consumer.owners().len());
        let lag = consumer.lag();
        let Listing { name, kind, protocol, state } = consumer.listing;
        Listed { name, kind, protocol, state, coordinator: consumer.coordinator, members, lag }
    }
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("GROUP", |group| group.name.clone());
        columns.text("TYPE", |group| group.kind.clone());
        columns.text("PROTOCOL", |group| group.protocol.clone());
        columns.text("STATE", |group| group.state.clone());
        columns.number("MEMBERS", |group| group.members);
        columns.number("LAG", |group| group.lag);
        columns.number("COORDINATOR", |group| group.coordinator).wide();
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace group list")];

    /// Asks every broker, since each lists only the groups it coordinates.
    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let names_only = cx.format() == Format::Name;
        let client = cx.cluster().await?;
        let mut groups = Vec::new();
        let mut failures = Vec::new();
        for broker in client.brokers().await? {
            match of_broker(client, &broker, names_only).await {
                Ok(listed) => groups.extend(listed),
                Err(error) => failures.push((broker.id, error)),
            }
        }

        let consumers = aws::describe(client, None)
            .await
            .unwrap_or_else(|error| aws::Consumers { found: Vec::new(), error: Some(error) });
        groups.extend(consumers.found.into_iter().map(Listed::of_consumer));

        let leaderless = leaderless_partitions(client).await?;
        if let Some(error) = &consumers.error {
            cx.report_error(error);
        }
        for (id, error) in failures {
            cx.report_error(&error);
            eprintln!("  The groups that broker {id} coordinates are not listed.");
        }
        if leaderless > 0 {
            let what = format!("{leaderless} partition(s) of {OFFSETS} have no leader, so their groups are not listed");
            cx.report_error(&Error::failed(what, "Run `millrace doctor` to find the cause."));
        }
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(groups)
    }
}

async fn of_broker(client: &Client, broker: &Broker, names_only: bool) -> Result<Vec<Listed>, Error> {
    let listed = futures::stream::iter(list(client, broker).await?).map(|group| async move {
        let Listing { name, kind, protocol, state } = group;
        let described = if names_only { None } else { describe(client, broker, name.clone()).await.ok() };
        Listed {
            name,
            kind,
            protocol,
            state,
            coordinator: broker.id,
            members: described.as_ref().map(Described::member_count),
            lag: described.and_then(|group| group.lag),
        }
    });

    Ok(listed.buffer_unordered(CONCURRENT_GROUPS).collect().await)
}
