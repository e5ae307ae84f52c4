//! `millrace group explain`.

use clap::Args;
use millrace_admin::groups::{GroupFinding, PartitionOffsets, explain, positions};
use millrace_admin::text::duration;
use millrace_client::{Client, Offsets};
use serde::Serialize;

use super::READ;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};

/// Diagnose a group: its state, lag and problems.
#[derive(Debug, Args)]
pub struct Explain {
    /// Group name
    group: String,
}

/// A group, its partition offsets and the findings.
#[derive(Debug, Serialize)]
pub struct Explained {
    name: String,
    state: String,
    /// The coordinator's broker ID.
    coordinator: i32,
    /// Null if the coordinator reports none.
    last_rebalance: Option<Rebalance>,
    members: Vec<Member>,
    partitions: Vec<Partition>,
    /// The wording is not stable.
    findings: Vec<GroupFinding>,
}

/// The start of the group's last rebalance.
#[derive(Debug, Serialize)]
struct Rebalance {
    /// Milliseconds since 1970.
    at_ms: i64,
    /// The cause. The wording is not stable.
    reason: String,
}

#[derive(Debug, Serialize)]
struct Member {
    id: String,
    client_id: String,
    host: String,
    partitions: usize,
}

impl Row for Member {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("MEMBER", |member| member.id.clone());
        columns.text("CLIENT", |member| member.client_id.clone());
        columns.text("HOST", |member| member.host.clone());
        columns.number("PARTITIONS", |member| member.partitions);
    }
}

#[derive(Debug, Serialize)]
struct Partition {
    #[serde(flatten)]
    offsets: PartitionOffsets,
    /// The time between the oldest unread record and the newest. The lag in time is `behind_ms`.
    lag_ms: Option<i64>,
}

impl Row for Partition {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |row| row.offsets.topic.clone());
        columns.number("PARTITION", |row| row.offsets.partition);
        columns.text("READ BY", |row| row.offsets.client_id.clone());
        columns.number("COMMITTED", |row| row.offsets.committed);
        columns.number("END", |row| row.offsets.end);
        columns.number("LAG", |row| row.offsets.lag);
        columns.text("BEHIND BY", |row| row.offsets.waits_since.and(row.offsets.behind_ms).map(duration));
    }

    fn name(&self) -> String {
        self.offsets.name()
    }
}

impl Render for Explained {
    fn page(&self, page: &mut Page) {
        page.fields([("group", self.name.as_str().into()), ("state", self.state.as_str().into())]);
        for finding in &self.findings {
            let text = finding.text.as_str();
            page.fields([("  -", if finding.warning { Cell::warning(text) } else { text.into() })]);
        }
        page.section(&self.members);
        page.section(&self.partitions);
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Subcommand for Explain {
    type Output = Explained;

    const EXAMPLES: &'static [Example] = &[example("millrace group explain billing").given(READ)];

    async fn run(self, cx: &mut Cx) -> Result<Explained, Error> {
        let client = cx.cluster().await?;
        let coordinator = client.coordinator(&self.group).await?;
        let group = client.describe_group(&coordinator, &self.group).await?;
        let committed = client.positions(&coordinator, &self.group, group.is_share).await?;
        let (partitions, uncommitted) = positions(client, &group, &committed).await?;
        let mut findings = explain(client, &group, &partitions, coordinator.id).await;
        findings.extend(uncommitted.names().map(|names| GroupFinding {
            warning: false,
            text: format!("no offset is committed, so consumers start at their auto.offset.reset: {names}"),
        }));

        let members = group.members.iter().map(|member| Member {
            id: member.id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            partitions: member.partitions.values().map(Vec::len).sum(),
        });

        Ok(Explained {
            name: self.group,
            state: group.state.clone(),
            coordinator: coordinator.id,
            last_rebalance: group.last_rebalance.map(|last| Rebalance { at_ms: last.at_ms, reason: last.reason }),
            members: members.collect(),
            partitions: with_spans(client, partitions).await?,
            findings,
        })
    }
}

async fn with_spans(client: &Client, partitions: Vec<PartitionOffsets>) -> Result<Vec<Partition>, Error> {
    let key = |one: &PartitionOffsets| (one.topic.clone(), one.partition);
    let lagging = partitions.iter().filter(|one| one.waits_since.is_some());
    let last: Offsets = lagging.filter_map(|one| Some((key(one), one.end? - 1))).collect();
    let mut topics: Vec<String> = last.keys().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();

    let metadata = client.metadata(Some(&topics)).await?;
    let newest = client.batch_timestamps(&metadata, &last).await.unwrap_or_default();
    let with_span = |offsets: PartitionOffsets| {
        let span =
            newest.get(&key(&offsets)).zip(offsets.waits_since).map(|(newest, since)| (newest.max - since).max(0));
        Partition { lag_ms: span.or(offsets.lag.filter(|lag| *lag == 0)), offsets }
    };
    Ok(partitions.into_iter().map(with_span).collect())
}
