//! `millrace group explain`.

use std::time::Duration;

use clap::Args;
use indicatif::HumanDuration;
use millrace_admin::groups::{PartitionOffsets, positions};
use millrace_client::admin::groups::Group;
use serde::Serialize;

use super::READ;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row, list};
use crate::timestamp::{now_ms, second};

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
    partitions: Vec<PartitionOffsets>,
    /// The wording is not stable.
    findings: Vec<Finding>,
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

impl Row for PartitionOffsets {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |position| position.topic.clone());
        columns.number("PARTITION", |position| position.partition);
        columns.text("READ BY", |position| position.client_id.clone());
        columns.number("COMMITTED", |position| position.committed);
        columns.number("END", |position| position.end);
        columns.number("LAG", |position| position.lag);
        columns.text("BEHIND BY", |position| position.waits_since.map(|at| HumanDuration(since(at)).to_string()));
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Finding {
    /// Whether it needs action.
    warning: bool,
    text: String,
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
        let committed = client.positions(&coordinator, &self.group, group.is_share).await?.offsets;
        let (partitions, uncommitted) = positions(client, &group, &committed).await?;
        let mut findings = findings(&group, &partitions, coordinator.id);
        findings.extend(uncommitted.names().map(|names| Finding {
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
            partitions,
            findings,
        })
    }
}

/// Derives findings from the group's state, members and offsets.
fn findings(group: &Group, positions: &[PartitionOffsets], coordinator: i32) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |warning: bool, text: String| found.push(Finding { warning, text });
    let working = group.state == "Stable";
    let assigned = positions.iter().filter(|position| position.client_id.is_some()).count();

    match group.state.as_str() {
        "Stable" => add(false, format!("{} member(s) read {assigned} partition(s)", group.members.len())),
        "Empty" => add(true, "nobody reads: the group has no members, only offsets".to_owned()),
        "PreparingRebalance" => add(true, "rebalance in progress: waiting for members to rejoin".to_owned()),
        "CompletingRebalance" | "Assigning" => {
            add(true, "rebalance in progress: waiting for the new assignment".to_owned());
        }
        "Reconciling" => add(true, "rebalance in progress: members are revoking and acquiring partitions".to_owned()),
        _ => {}
    }

    let idle = group.members.iter().filter(|member| member.partitions.values().all(Vec::is_empty)).count();
    if working && idle > 0 {
        add(true, format!("{idle} member(s) are idle: there are fewer partitions than members"));
    }

    let named =
        |of: &dyn Fn(&PartitionOffsets) -> bool| list(positions.iter().filter(|position| of(position)).map(Row::name));
    let mut warn_about = |of: &dyn Fn(&PartitionOffsets) -> bool, what: &str| match named(of) {
        none if none.is_empty() => {}
        some => add(true, format!("{what}: {some}")),
    };
    warn_about(&|position| working && position.client_id.is_none(), "offsets are committed, but no member is assigned");
    warn_about(
        &|position| position.committed < position.begin && position.committed.is_some(),
        "records were deleted before they were read",
    );
    warn_about(
        &|position| position.end.is_some() && position.committed > position.end,
        "the committed offset is beyond the end",
    );

    match positions.iter().filter(|position| position.lag > Some(0)).max_by_key(|position| position.lag) {
        Some(worst) => {
            let lag = worst.lag.unwrap_or_default();
            let time = worst.waits_since.map(|at| format!(" and {}", HumanDuration(since(at)))).unwrap_or_default();
            add(false, format!("farthest behind is {}, by {lag} record(s){time}", worst.name()));
        }
        None if positions.iter().any(|position| position.lag.is_some()) => {
            add(false, "there is no lag at the committed offsets".to_owned())
        }
        None => {}
    }

    add(
        false,
        match &group.last_rebalance {
            Some(last) => format!("the last rebalance was at {}: {}", second(last.at_ms), last.reason),
            // Kafka's protocol lacks this, and a new coordinator has no history.
            None => {
                format!("why the group rebalanced last may stand in the log of its coordinator, broker {coordinator}")
            }
        },
    );

    found
}

fn since(ms: i64) -> Duration {
    Duration::from_millis(now_ms().saturating_sub(ms).try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use millrace_client::admin::groups;

    fn member(partitions: &[i32]) -> groups::Member {
        groups::Member {
            id: "m".to_owned(),
            instance_id: None,
            client_id: "c".to_owned(),
            host: "/127.0.0.1".to_owned(),
            partitions: BTreeMap::from([("t".to_owned(), partitions.to_vec())]),
        }
    }

    fn position(partition: i32, committed: i64) -> PartitionOffsets {
        PartitionOffsets {
            topic: "t".to_owned(),
            partition,
            client_id: Some("c".to_owned()),
            committed: Some(committed),
            begin: Some(10),
            end: Some(20),
            lag: Some((20 - committed).max(0)),
            lag_ms: Some(1250),
            waits_since: Some(now_ms() - 2 * 3_600_000),
        }
    }

    fn reported(state: &str, members: Vec<groups::Member>, positions: &[PartitionOffsets]) -> String {
        let group =
            Group { is_share: false, state: state.to_owned(), assignor: String::new(), members, last_rebalance: None };
        findings(&group, positions, 1).into_iter().map(|finding| finding.text + "\n").collect()
    }

    #[test]
    fn findings_describe_the_problems() {
        let healthy = reported("Stable", vec![member(&[0])], &[position(0, 20)]);
        assert!(healthy.starts_with("1 member(s) read 1 partition(s)\nthere is no lag"), "{healthy}");
        let idle = reported("Stable", vec![member(&[0]), member(&[])], &[position(0, 15)]);
        assert!(idle.contains("1 member(s) are idle"), "{idle}");
        assert!(idle.contains("farthest behind is t-0, by 5 record(s) and 2 hours"), "{idle}");
        let lost = reported("Empty", Vec::new(), &[position(0, 5), position(1, 21)]);
        assert!(
            lost.contains("deleted before they were read: t-0\n") && lost.contains("beyond the end: t-1\n"),
            "{lost}"
        );
    }
}
