//! `millrace group describe`.

use clap::Args;
use millrace_admin::groups::{PartitionOffsets, Uncommitted, aws, positions};
use millrace_client::admin::groups;
use millrace_client::{Broker, Client};
use serde::Serialize;

use super::READ;
use super::aws_consumer::{DescribedConsumer, is_listed};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Each, Page, Render, Row};

/// Show members, committed offsets and lag of groups.
#[derive(Debug, Args)]
pub struct Describe {
    /// Names of groups or KCL applications, or UUIDs of event source mappings
    #[arg(required = true)]
    groups: Vec<String>,
}

/// A group with its members and offsets.
#[derive(Debug, Serialize)]
pub struct Described {
    name: String,
    state: String,
    assignor: String,
    /// The coordinator's ID and address.
    coordinator: i32,
    coordinator_address: String,
    members: Vec<Member>,
    offsets: Vec<Offset>,
    /// The sum over `offsets`; null if there are none, or if any lag is unknown.
    lag: Option<i64>,
    /// The other partitions of the same topics.
    uncommitted: Uncommitted,
}

#[derive(Debug, Serialize)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
}

impl Row for Member {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("MEMBER", |member| member.id.clone());
        columns.text("INSTANCE", |member| member.instance_id.clone());
        columns.text("CLIENT", |member| member.client_id.clone());
        columns.text("HOST", |member| member.host.clone());
    }
}

#[derive(Debug, Serialize)]
struct Offset {
    topic: String,
    partition: i32,
    committed: i64,
    /// Null if the leader does not report it.
    end: Option<i64>,
    lag: Option<i64>,
    /// The assigned member and its client ID; null if unassigned or not reported.
    member: Option<String>,
    client_id: Option<String>,
}

impl Row for Offset {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |offset| offset.topic.clone());
        columns.number("PARTITION", |offset| offset.partition);
        columns.number("COMMITTED", |offset| offset.committed);
        columns.number("END", |offset| offset.end);
        columns.number("LAG", |offset| offset.lag);
        columns.text("READ BY", |offset| offset.client_id.clone());
        columns.text("MEMBER", |offset| offset.member.clone()).wide();
    }
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        page.gap();
        page.fields([
            ("group", self.name.as_str().into()),
            ("state", self.state.as_str().into()),
            ("assignor", self.assignor.as_str().into()),
            ("coordinator", format!("{} ({})", self.coordinator, self.coordinator_address).into()),
            ("total lag", self.lag.into()),
        ]);

        page.section(&self.members);
        page.section(&self.offsets);
        if let Some(names) = self.uncommitted.names() {
            page.line(format_args!("No committed offset, and so no lag, in: {names}"));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Found {
    Group(Described),
    Consumer(DescribedConsumer),
}

impl Render for Found {
    fn page(&self, page: &mut Page) {
        match self {
            Found::Group(group) => group.page(page),
            Found::Consumer(consumer) => consumer.page(page),
        }
    }

    fn names(&self) -> Vec<String> {
        match self {
            Found::Group(group) => group.names(),
            Found::Consumer(consumer) => consumer.names(),
        }
    }
}

impl Subcommand for Describe {
    type Output = Each<Found>;

    const EXAMPLES: &'static [Example] = &[example("millrace group describe billing").given(READ)];

    async fn run(self, cx: &mut Cx) -> Result<Each<Found>, Error> {
        let client = cx.cluster().await?;
        let mut all = Vec::new();
        for name in self.groups {
            let consumers = aws::describe(client, Some(&name)).await?;
            if consumers.found.is_empty() || is_listed(client, &name).await {
                let described = describe(client, &client.coordinator(&name).await?, name).await;
                all.push(Found::Group(described.map_err(|error| consumers.error.unwrap_or(error))?));
            }
            all.extend(consumers.found.into_iter().map(DescribedConsumer::new).map(Found::Consumer));
        }
        Ok(Each(all))
    }
}

async fn describe(client: &Client, coordinator: &Broker, name: String) -> Result<Described, Error> {
    let group = client.describe_group(coordinator, &name).await?;
    let committed = client.positions(coordinator, &name, group.is_share).await?;
    let (partitions, uncommitted) = positions(client, &group, &committed).await?;

    let offset = |one: &PartitionOffsets| {
        let reads = |member: &&groups::Member| {
            member.partitions.get(&one.topic).is_some_and(|all| all.contains(&one.partition))
        };
        let reader = group.members.iter().find(reads);
        Some(Offset {
            topic: one.topic.clone(),
            partition: one.partition,
            committed: one.committed?,
            end: one.end,
            lag: one.lag,
            member: reader.map(|member| member.id.clone()),
            client_id: reader.map(|member| member.client_id.clone()),
        })
    };

    let member = |member: groups::Member| Member {
        id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.host,
    };

    let offsets: Vec<_> = partitions.iter().filter_map(offset).collect();
    Ok(Described {
        state: group.state,
        assignor: group.assignor,
        coordinator: coordinator.id,
        coordinator_address: format!("{}:{}", coordinator.host, coordinator.port),
        members: group.members.into_iter().map(member).collect(),
        lag: PartitionOffsets::total(&partitions).map(|lag| lag.records),
        uncommitted,
        offsets,
        name,
    })
}
