//! Checks a cluster for current and imminent problems.

mod acls;
mod connectivity;
mod controllers;
mod disks;
mod finding;
mod mappings;
mod replicas;
mod shards;
mod share_groups;
mod transactions;

use millrace_client::Client;
use serde::Serialize;

use crate::brokers::cluster;
use crate::error::Error;
pub use finding::{Finding, Severity};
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
    /// Records a check's findings, or why it was skipped.
    fn add(&mut self, name: &'static str, found: Result<Vec<Finding>, Error>) {
        self.checks.push(Check { name, skipped: found.as_ref().err().map(Error::what) });
        match found {
            Ok(findings) => self.findings.extend(findings),
            // A missing permission is not a finding, but a timeout is.
            Err(error) if error.is_timeout() => {
                let remedy = "A broker or the controllers are not responding. Check their logs, or increase --timeout.";
                self.findings.push(Finding::new(Severity::Warning, format!("{name}: {}", error.what()), remedy));
            }
            Err(_) => {}
        }
    }
}

/// Runs every check that the user is authorized for. Changes nothing.
pub async fn diagnose(client: &Client) -> Result<Report, Error> {
    let cluster = cluster(client).await?;
    let mut report = Report { cluster_id: cluster.id.clone(), well: true, findings: Vec::new(), checks: Vec::new() };
    let reached = connectivity::probe_brokers(client, &cluster).await;
    report.add("addresses and certificates", Ok(connectivity::findings(&reached, &cluster)));
    report.add("partitions", replicas::check(client, &cluster).await);

    let working: Vec<_> =
        reached.iter().filter(|reported| reported.outcome.is_ok()).map(|reported| reported.broker.clone()).collect();
    report.add("disks", disks::check(client, &cluster, &working).await);
    report.add("controllers and clocks", controllers::check(client, &cluster, &working).await);
    report.add("access rules", acls::check(client, &reached).await);
    report.add("transactions", transactions::check(client, &working).await);

    let groups = share_groups::list(client, &working).await;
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

    report.findings.sort_by_key(|finding| finding.severity);
    controllers::prioritize_lost_quorum(&mut report.findings, &reached);
    report.well = report.findings.iter().all(|finding| finding.severity == Severity::Note);
    Ok(report)
}
