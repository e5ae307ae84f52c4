//! `millrace cluster status`.

use clap::Args;
use millrace_admin::doctor::{Check, Finding, incidents};
use millrace_admin::health::{Health, State};
use millrace_admin::quorum::{MAJORITY, NO_LEADER, Quorum};
use millrace_admin::stop_check::{NeededNode, needed_nodes};
use serde::Serialize;

use crate::admin::findings::show;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render, list};

/// Summarize cluster health.
///
/// Also names failed disks, hanging transactions and groups that are far behind. The exit code is 6 if partitions are
/// offline or no active controller responds.
#[derive(Debug, Args)]
pub struct Status {}

/// The cluster health summary.
#[derive(Debug, Serialize)]
pub struct Report {
    cluster_id: String,
    state: State,
    /// Why the partition counts may be outdated; null if they are current.
    stale: Option<String>,
    /// IDs of live brokers.
    brokers: Vec<i32>,
    /// IDs of registered brokers that are fenced or do not respond.
    brokers_missing: Vec<i32>,
    /// Null if not reported.
    controller_leader: Option<i32>,
    controller_voters: Vec<i32>,
    /// IDs of voters that are down or lagging.
    controllers_missing: Vec<i32>,
    topics: usize,
    partitions: usize,
    partitions_offline: usize,
    partitions_under_replicated: usize,
    /// Null if the user is not authorized to list them.
    reassignments: Option<usize>,
    /// The nodes that may not stop until the cluster has recovered; null if unknown.
    must_not_stop: Option<Vec<NeededNode>>,
    /// Of disks, transactions and groups, as in `millrace doctor`.
    findings: Vec<Finding>,
    /// Those of these three checks that could not run.
    skipped: Vec<Check>,
    #[serde(skip)]
    controllers: Cell,
}

impl Report {
    fn state(&self) -> Cell {
        match self.state {
            State::Ok => Cell::good("ok"),
            State::Degraded => Cell::warning("degraded: every partition has a leader, but redundancy is reduced"),
            State::Unavailable => Cell::bad("unavailable: some partitions cannot serve requests"),
            State::NoController => Cell::bad(NO_LEADER),
            State::Unknown => Cell::bad("unknown"),
        }
    }

    fn partitions(&self) -> Cell {
        let all = self.partitions;
        match (self.partitions_offline, self.partitions_under_replicated) {
            _ if self.stale.is_some() => Cell::bad(format!("{all}, state unknown")),
            (0, 0) => Cell::good(format!("{all} in {} topics", self.topics)),
            (0, under) => Cell::warning(format!("{all}, of which {under} under-replicated")),
            (offline, under) => Cell::bad(format!("{all}, of which {offline} offline, {under} under-replicated")),
        }
    }
}

impl Render for Report {
    fn page(&self, page: &mut Page) {
        let brokers = if self.brokers_missing.is_empty() {
            Cell::good(list(&self.brokers))
        } else {
            Cell::warning(format!("{}; missing {}", list(&self.brokers), list(&self.brokers_missing)))
        };
        page.fields([
            ("state", self.state()),
            ("cluster", self.cluster_id.as_str().into()),
            ("brokers", brokers),
            ("controllers", self.controllers.clone()),
            ("partitions", self.partitions()),
            ("reassignments", self.reassignments.into()),
        ]);

        if self.state != State::Ok {
            page.gap();
        }
        match &self.stale {
            Some(_) if self.state == State::NoController => page.line(MAJORITY),
            Some(cause) => page.line(cause),
            None if self.partitions_offline + self.partitions_under_replicated > 0 => {
                page.line("`millrace topic list --unhealthy --internal` names the topics.");
            }
            None => {}
        }
        if self.state != State::Ok {
            page.line("`millrace doctor` gives the remedies.");
        }

        for NeededNode { node, reason } in self.must_not_stop.iter().flatten() {
            page.line(format_args!("Do not stop node {node}: {reason}."));
        }

        for finding in &self.findings {
            show(finding, page);
        }
        if !self.skipped.is_empty() {
            page.gap();
        }
        for Check { name, skipped } in &self.skipped {
            page.fields([(
                "unknown",
                Cell::warning(format!("{name} could not be checked: {}", skipped.as_deref().unwrap_or_default())),
            )]);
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
        let health = Health::fetch(client).await?;
        let (incidents, must_not_stop) = futures::join!(incidents(client, &health), needed_nodes(client, &health));
        let state = health.state();
        if !matches!(state, State::Ok | State::Degraded) {
            cx.mark_unhealthy();
        }

        let partitions = health.partitions();
        let quorum = health.quorum.as_ref().unwrap_or(&Quorum::NotReported);
        Ok(Report {
            cluster_id: health.cluster.id.clone(),
            state,
            stale: health.staleness().map(|staleness| staleness.what()),
            brokers: health.responsive_brokers().iter().map(|broker| broker.id).collect(),
            brokers_missing: health.missing_brokers(),
            controller_leader: quorum.leader().map(|leader| leader.id),
            controller_voters: quorum.voters().map(|voter| voter.id).collect(),
            controllers_missing: health.missing_voters(),
            topics: health.cluster.metadata.topics.len(),
            partitions: partitions.all,
            partitions_offline: partitions.offline,
            partitions_under_replicated: partitions.under_replicated,
            reassignments: health.reassignments(),
            must_not_stop,
            findings: incidents.findings,
            skipped: incidents.checks.into_iter().filter(|check| check.skipped.is_some()).collect(),
            controllers: controllers(&health),
        })
    }
}

fn controllers(health: &Health) -> Cell {
    let quorum = match &health.quorum {
        Ok(Quorum::Lost) => return Cell::bad("none is active"),
        Ok(Quorum::Summarized { lagging_voters: 0 }) => return "one is active".into(),
        Ok(Quorum::Summarized { lagging_voters }) => {
            return Cell::warning(format!("one is active; {lagging_voters} missing"));
        }
        Ok(Quorum::NotReported) => return "unknown: this needs Describe on the cluster".into(),
        Err(error) => return Cell::bad(format!("unknown: {}", error.what())),
        Ok(quorum) => quorum,
    };

    let leader = list(quorum.leader().map(|leader| leader.id));
    let voters = list(quorum.voters().map(|voter| voter.id));
    match list(health.missing_voters()) {
        missing if missing.is_empty() => format!("{leader} leads {voters}").into(),
        missing => Cell::warning(format!("{leader} leads {voters}; missing {missing}")),
    }
}
