//! `millrace cluster status`.

use clap::Args;
use millrace_client::name_of;
use millrace_wire::kp::messages::metadata_response::MetadataResponseTopic;
use serde::Serialize;

use crate::admin::brokers::{State as BrokerState, cluster};
use crate::admin::quorum::{MAJORITY, NO_LEADER, Role, controllers};
use crate::admin::reassign::moving;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render, list};

/// Summarize cluster health.
///
/// The exit code is 6 if partitions are offline or there is no active controller.
#[derive(Debug, Args)]
pub struct Status {}

/// The cluster health summary.
#[derive(Debug, Serialize)]
pub struct Report {
    cluster_id: String,
    state: State,
    /// IDs of live brokers.
    brokers: Vec<i32>,
    /// IDs of registered brokers that are down.
    brokers_missing: Vec<i32>,
    /// Null if not reported.
    controller_leader: Option<i32>,
    controller_voters: Vec<i32>,
    topics: usize,
    partitions: usize,
    partitions_offline: usize,
    partitions_under_replicated: usize,
    /// Null if the user is not authorized to list them.
    reassignments: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Ok,
    /// Every partition has a leader, but redundancy is reduced. `acks=all` fails below `min.insync.replicas`.
    Degraded,
    /// Some partitions are unavailable.
    Unavailable,
    /// There is no active controller, so the other data may be stale.
    NoController,
}

impl Render for Report {
    fn page(&self, page: &mut Page) {
        let state = match self.state {
            State::Ok => Cell::good("ok"),
            State::Degraded => Cell::warning("degraded: every partition has a leader, but redundancy is reduced"),
            State::Unavailable => Cell::bad("unavailable: some partitions cannot serve requests"),
            State::NoController => Cell::bad(NO_LEADER),
        };

        let brokers = if self.brokers_missing.is_empty() {
            Cell::good(list(&self.brokers))
        } else {
            Cell::warning(format!("{}; missing {}", list(&self.brokers), list(&self.brokers_missing)))
        };

        let partitions = match (self.partitions_offline, self.partitions_under_replicated) {
            (0, 0) => Cell::good(format!("{} in {} topics", self.partitions, self.topics)),
            (0, under) => Cell::warning(format!("{}, of which {under} under-replicated", self.partitions)),
            (offline, under) => {
                Cell::bad(format!("{}, of which {offline} offline, {under} under-replicated", self.partitions))
            }
        };

        let leader = self.controller_leader.map(|leader| format!("{leader} leads {}", list(&self.controller_voters)));
        page.fields([
            ("state", state),
            ("cluster", self.cluster_id.as_str().into()),
            ("brokers", brokers),
            ("controllers", leader.into()),
            ("partitions", partitions),
            ("reassignments", self.reassignments.into()),
        ]);

        if self.state == State::NoController {
            page.gap();
            page.line("Brokers and partitions are shown as of the last active controller.");
            page.line(MAJORITY);
        } else if self.partitions_offline + self.partitions_under_replicated > 0 {
            page.gap();
            page.line("`millrace topic list --unhealthy` names the topics.");
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.cluster_id.clone()]
    }
}

impl Subcommand for Status {
    type Output = Report;

    const EXAMPLES: &'static [Example] =
        &[example("millrace cluster status"), example("millrace cluster status -o json")];

    async fn run(self, cx: &mut Cx) -> Result<Report, Error> {
        let client = cx.cluster().await?;
        let cluster = cluster(client).await?;
        let (active, missing): (Vec<_>, Vec<_>) =
            cluster.brokers.iter().partition(|broker| broker.state == BrokerState::Active);
        let partitions: Vec<_> = cluster.metadata.topics.iter().flat_map(|topic| &topic.partitions).collect();
        let offline = partitions.iter().filter(|p| p.leader_id.0 < 0).count();
        let moving = moving(client).await.ok();

        // Replicas still being added do not count as out of sync.
        let arrives = |topic: &str, partition: i32, broker: i32| {
            let mut known = moving.iter().flatten().filter(|m| m.topic == topic && m.partition == partition);
            known.any(|moving| moving.adding.contains(&broker))
        };

        let lacks = |topic: &MetadataResponseTopic| {
            let led = topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0);
            let lacking = led.filter(|partition| {
                let mut missing = partition.replica_nodes.iter().filter(|id| !partition.isr_nodes.contains(id));
                missing.any(|id| !arrives(name_of(topic), partition.partition_index, id.0))
            });
            lacking.count()
        };

        let under: usize = cluster.metadata.topics.iter().map(lacks).sum();
        let quorum = controllers(client).await?;
        let voters: Vec<_> = quorum.iter().flatten().filter(|controller| controller.role != Role::Observer).collect();
        let state = match (offline, under + missing.len()) {
            _ if quorum.as_ref().is_some_and(Vec::is_empty) => State::NoController,
            (0, 0) => State::Ok,
            (0, _) => State::Degraded,
            _ => State::Unavailable,
        };

        if matches!(state, State::Unavailable | State::NoController) {
            cx.mark_unhealthy();
        }

        Ok(Report {
            cluster_id: cluster.id.clone(),
            state,
            brokers: active.iter().map(|broker| broker.id).collect(),
            brokers_missing: missing.iter().map(|broker| broker.id).collect(),
            controller_leader: voters.iter().find(|voter| voter.role == Role::Leader).map(|leader| leader.id),
            controller_voters: voters.iter().map(|voter| voter.id).collect(),
            topics: cluster.metadata.topics.len(),
            partitions: partitions.len(),
            partitions_offline: offline,
            partitions_under_replicated: under,
            reassignments: moving.map(|moving| moving.len()),
        })
    }
}
