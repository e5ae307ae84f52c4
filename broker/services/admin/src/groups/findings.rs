//! Why a group is behind, for `millrace group explain` and the console.

use std::collections::BTreeSet;

use millrace_client::Client;
use millrace_client::admin::groups::Group;
use serde::Serialize;

use super::positions::PartitionOffsets;
use crate::deadline::Deadline;
use crate::lag::BEHIND_MS;
use crate::text::{duration, list, some};
use crate::timestamp::second;
use crate::transactions::{Open, survey};

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct GroupFinding {
    /// Whether it needs action.
    pub warning: bool,
    pub text: String,
}

/// The group's state and problems. The wording is not stable.
pub async fn explain(
    client: &Client,
    group: &Group,
    positions: &[PartitionOffsets],
    coordinator: i32,
) -> Vec<GroupFinding> {
    let mut findings = of_offsets(group, positions, coordinator);
    findings
        .extend(of_transactions(client, positions).await.into_iter().map(|text| GroupFinding { warning: true, text }));
    findings
}

/// Names the transactions that block the group, and those that hang further on in its partitions.
async fn of_transactions(client: &Client, positions: &[PartitionOffsets]) -> Vec<String> {
    let lagging: Vec<_> = positions.iter().filter(|one| one.blocked || one.lag > Some(0)).collect();
    if lagging.is_empty() {
        return Vec::new();
    }

    let topics: BTreeSet<String> = lagging.iter().map(|one| one.topic.clone()).collect();
    let deadline = Deadline::after(client.config().request_timeout / 2);
    let survey = survey(client, Some(&Vec::from_iter(topics)), deadline).await.unwrap_or_default();
    let concerns = |open: &&Open| {
        let mut held = lagging.iter().filter(|one| one.blocked || open.is_hanging());
        held.any(|one| open.blocked.iter().any(|it| it.partition.0 == one.topic && it.partition.1 == one.partition))
    };
    let named = survey.open.iter().filter(concerns).map(|open| format!("{}. {}", open.what(), open.remedy()));
    let named: Vec<String> = named.collect();

    // Without Read on the topic, the producer is unknown.
    let blocked = some(lagging.iter().filter(|one| one.blocked).map(|one| one.name()));
    if named.is_empty() && !blocked.is_empty() {
        return vec![format!("an open transaction blocks read_committed consumers of {blocked}")];
    }
    named
}

/// Derives findings from the group's state, members and offsets.
fn of_offsets(group: &Group, positions: &[PartitionOffsets], coordinator: i32) -> Vec<GroupFinding> {
    let mut found = Vec::new();
    let mut add = |warning: bool, text: String| found.push(GroupFinding { warning, text });
    let working = group.state == "Stable";
    let assigned = positions.iter().filter(|position| position.client_id.is_some()).count();

    match group.state.as_str() {
        "Stable" => add(false, format!("{} member(s) read {assigned} partition(s)", group.members.len())),
        "Empty" => add(true, "the group has offsets but no members".to_owned()),
        "PreparingRebalance" => add(true, "rebalance in progress: waiting for members to rejoin".to_owned()),
        "CompletingRebalance" | "Assigning" => {
            add(true, "rebalance in progress: waiting for the new assignment".to_owned());
        }
        "Reconciling" => add(true, "rebalance in progress: members are revoking and acquiring partitions".to_owned()),
        "NotReady" => {
            add(true, "a topic is missing or has the wrong partition count; the members' logs name it".to_owned());
        }
        _ => {}
    }

    let idle = group.members.iter().filter(|member| member.partitions.values().all(Vec::is_empty)).count();
    if working && idle > 0 {
        add(true, format!("{idle} member(s) are idle: there are fewer partitions than members"));
    }

    let named = |of: &dyn Fn(&PartitionOffsets) -> bool| {
        list(positions.iter().filter(|position| of(position)).map(PartitionOffsets::name))
    };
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
    warn_about(&|position| position.end.is_none(), "the lag is unknown, because no leader reports the partition");

    let lagging = positions.iter().filter(|position| position.lag > Some(0));
    match lagging.max_by_key(|position| (position.behind_ms, position.lag)) {
        Some(worst) => {
            let lag = worst.lag.unwrap_or_default();
            let time = worst.behind_ms.map(|ms| format!(" and {}", duration(ms))).unwrap_or_default();
            add(
                worst.behind_ms > Some(BEHIND_MS),
                format!("farthest behind is {}, by {lag} record(s){time}", worst.name()),
            );
        }
        None if PartitionOffsets::total(positions).is_some() => {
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
                format!("the coordinator, broker {coordinator}, reports no rebalance; its log may have the last one")
            }
        },
    );

    found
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
            behind_ms: Some(2 * 3_600_000),
            ..PartitionOffsets::default()
        }
    }

    fn reported(state: &str, members: Vec<groups::Member>, positions: &[PartitionOffsets]) -> String {
        let group =
            Group { is_share: false, state: state.to_owned(), assignor: String::new(), members, last_rebalance: None };
        of_offsets(&group, positions, 1).into_iter().map(|finding| finding.text + "\n").collect()
    }

    #[test]
    fn findings_describe_the_problems() {
        let healthy = reported("Stable", vec![member(&[0])], &[position(0, 20)]);
        assert!(healthy.starts_with("1 member(s) read 1 partition(s)\nthere is no lag"), "{healthy}");
        let idle = reported("Stable", vec![member(&[0]), member(&[])], &[position(0, 15)]);
        assert!(idle.contains("1 member(s) are idle"), "{idle}");
        assert!(idle.contains("farthest behind is t-0, by 5 record(s) and 2 hours"), "{idle}");
        assert!(reported("NotReady", vec![member(&[])], &[]).contains("wrong partition count"));
        let lost = reported("Empty", Vec::new(), &[position(0, 5), position(1, 21)]);
        assert!(
            lost.contains("deleted before they were read: t-0\n") && lost.contains("beyond the end: t-1\n"),
            "{lost}"
        );
    }
}
