//! Checks a cluster for current and imminent problems.

mod acls;
mod connectivity;
mod controllers;
mod disks;
mod groups;
mod mappings;
mod replicas;
mod shards;
mod share_groups;
mod throttles;
mod tiering;
mod transactions;

use millrace_client::{Broker, Client};
use serde::Serialize;

use crate::deadline::Deadline;
use crate::error::Error;
pub use crate::finding::{Finding, Severity};
use crate::health::{Health, State};
use crate::links::{self, LinkReport};
use crate::stop_check::needed_nodes;
use crate::text::list;
use crate::tiering::TieringReport;
use crate::upgrade_steps;
pub use shards::{WINDOW_MINUTES as SHARD_WINDOW_MINUTES, is_hot as is_hot_shard};

/// The checks and their findings.
#[derive(Debug, Serialize)]
pub struct Report {
    pub cluster_id: String,
    /// True if there are no findings other than notes.
    pub well: bool,
    pub findings: Vec<Finding>,
    pub checks: Vec<Check>,
}

#[derive(Debug, Serialize)]
pub struct Check {
    pub name: &'static str,
    /// Why the check was skipped; null if it ran.
    pub skipped: Option<String>,
}

impl Report {
    fn new(health: &Health) -> Report {
        Report { cluster_id: health.cluster.id.clone(), well: true, findings: Vec::new(), checks: Vec::new() }
    }

    /// Records a check's findings, or why it was skipped.
    fn add(&mut self, name: &'static str, found: Result<Vec<Finding>, Error>) {
        self.checks.push(Check { name, skipped: found.as_ref().err().map(Error::what) });
        match found {
            Ok(findings) => self.findings.extend(findings),
            // A missing permission is not a finding, but a timeout is.
            Err(error) if error.is_timeout() => {
                let remedy = "A broker or the controllers are not responding. Check their logs.";
                self.findings.push(Finding::new(Severity::Warning, format!("{name}: {}", error.what()), remedy));
            }
            Err(_) => {}
        }
    }
}

/// Runs every check that the user is authorized for. Changes nothing.
pub async fn diagnose(client: &Client) -> Result<Report, Error> {
    let health = Health::fetch(client).await?;
    let cluster = &health.cluster;
    let deadline = health.incident_deadline();
    let reached = connectivity::probe_brokers(client, &health).await;
    let working = health.responsive_brokers();
    let tiered = TieringReport::fetch(client, &working, &[], deadline.half()).await;

    let (partitions, disks, controllers, acls, transactions, groups, stops, upgrade) = futures::join!(
        deadline.run(replicas::check(client, &health)),
        deadline.run(disks::check(client, cluster, &working, &tiered)),
        controllers::check(client, &health),
        deadline.run(acls::check(client, &reached)),
        transactions::check(client, deadline),
        groups::check(client, deadline),
        stop_finding(client, &health),
        deadline.run(upgrade_steps::find(client)),
    );

    let mut report = Report::new(&health);
    report.add("addresses and certificates", Ok(connectivity::findings(&reached, cluster)));
    report.add("partitions", partitions);
    report.add("disks", disks);
    report.add("controllers and clocks", controllers);
    report.add("access rules", acls);
    report.add("transactions", transactions);
    report.add("groups", groups);
    report.findings.extend(stops);
    if !upgrade.as_ref().is_ok_and(Vec::is_empty) {
        report.add("upgrade steps", upgrade);
    }
    if tiered.is_in_use() {
        report.add(tiering::NAME, deadline.run(tiering::check(client, tiered)).await);
    }

    if let Some(findings) = link_findings(client, &working, deadline).await {
        report.add("links", Ok(findings));
    }

    let features = async {
        add_features(&mut report, client, &working).await;
        Ok::<_, Error>(())
    };
    if let Err(error) = deadline.run(features).await {
        report.add("share groups, shards and mappings", Err(error));
    }

    report.findings.sort_by_key(|finding| finding.severity);
    controllers::prioritize_lost_quorum(&mut report.findings, &health);
    report.well = report.findings.iter().all(|finding| finding.severity == Severity::Note);
    Ok(report)
}

/// Only a note if maintenance mode or another finding explains it.
async fn stop_finding(client: &Client, health: &Health) -> Option<Finding> {
    let needed = needed_nodes(client, health).await?;
    let first = needed.first()?;
    let is_explained = health.state() != State::Ok || health.cluster.brokers.iter().any(|broker| broker.maintenance);

    let nodes = list(needed.iter().map(|needed| needed.node));
    let what = format!("node {nodes} must not stop now. Without node {}, {}", first.node, first.reason);
    let remedy = "Before a restart, wait for `millrace cluster can-stop ID`.";
    Some(Finding::new(if is_explained { Severity::Note } else { Severity::Warning }, what, remedy))
}

/// `None` without links. Other checks report a broker that does not respond.
async fn link_findings(client: &Client, working: &[Broker], deadline: Deadline) -> Option<Vec<Finding>> {
    let report = LinkReport::fetch(client, working, None, deadline).await.ok()?;
    (!report.links.is_empty()).then(|| report.links.iter().flat_map(links::findings).collect())
}

/// The checks that are listed only if the cluster uses their feature.
async fn add_features(report: &mut Report, client: &Client, working: &[Broker]) {
    let groups = share_groups::list(client, working).await;
    if !groups.is_empty() {
        report.add("share groups", share_groups::check(client, &groups).await);
    }

    let streams = shards::list(client).await;
    if !streams.is_empty() {
        report.add("Kinesis shards", shards::check(client, &streams).await);
    }

    let mappings = mappings::list(client).await;
    if !mappings.is_empty() {
        report.add("event source mappings", Ok(mappings::findings(&mappings)));
    }
}

/// The checks for incidents that the cluster's state does not show. Ends within the request timeout.
pub async fn incidents(client: &Client, health: &Health) -> Report {
    let deadline = health.deadline();
    let working = health.responsive_brokers();
    let (disks, transactions, groups, tiered, links) = futures::join!(
        deadline.run(disks::faults(client, &working)),
        transactions::check(client, deadline),
        groups::check(client, deadline),
        TieringReport::fetch(client, &working, &[], deadline),
        link_findings(client, &working, deadline),
    );

    let mut report = Report::new(health);
    let without_notes = |all: Vec<Finding>| all.into_iter().filter(|it| it.severity != Severity::Note).collect();
    let mut checks = vec![("disks", disks), ("transactions", transactions.map(without_notes)), ("groups", groups)];
    if tiered.is_in_use() {
        checks.push((tiering::NAME, deadline.run(tiering::check(client, tiered)).await));
    }

    checks.extend(links.map(|findings| ("links", Ok(without_notes(findings)))));
    for (name, found) in checks {
        report.checks.push(Check { name, skipped: found.as_ref().err().map(Error::what) });
        report.findings.extend(found.unwrap_or_default());
    }

    report.findings.sort_by_key(|finding| finding.severity);
    report.well = report.findings.iter().all(|finding| finding.severity == Severity::Note);
    report
}
