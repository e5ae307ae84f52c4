//! `millrace doctor`.

mod acls;
mod connectivity;
mod controllers;
mod disks;
mod finding;
mod replicas;
mod shards;
mod share_groups;
mod transactions;

use clap::Args;
use serde::Serialize;

use crate::admin::brokers::cluster;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render};
use finding::{Finding, Severity};

/// Diagnose current and imminent cluster problems, and suggest fixes.
///
/// Connects to every broker at its advertised address, and checks certificates, clocks, partitions, disks, controllers,
/// ACLs, open transactions and hot shards. Changes nothing. The exit code is 6 if something needs fixing.
#[derive(Debug, Args)]
pub struct Doctor {}

/// The checks and their findings.
#[derive(Debug, Serialize)]
pub struct Report {
    cluster_id: String,
    /// True if there are no findings other than notes.
    well: bool,
    findings: Vec<Finding>,
    checks: Vec<Check>,
}

#[derive(Debug, Serialize)]
struct Check {
    name: &'static str,
    /// Why the check was skipped; null if it ran.
    skipped: Option<String>,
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

impl Render for Report {
    fn page(&self, page: &mut Page) {
        for finding in &self.findings {
            finding.page(page);
        }
        page.gap();
        let done: Vec<&str> =
            self.checks.iter().filter(|check| check.skipped.is_none()).map(|check| check.name).collect();
        let skipped = self.checks.iter().filter_map(|check| Some((check.name, check.skipped.as_ref()?)));
        for (name, why) in skipped {
            page.fields([("skipped", Cell::warning(format!("{name}: {why}")))]);
        }
        let checked = done.join(", ");
        match self.findings.iter().filter(|finding| finding.severity != Severity::Note).count() {
            0 => page.fields([("healthy;", Cell::good(format!("checked {checked}")))]),
            count => page.fields([("checked", checked.into()), ("findings", Cell::bad(count.to_string()))]),
        }
    }

    fn names(&self) -> Vec<String> {
        self.findings.iter().map(|finding| finding.what.clone()).collect()
    }
}

impl Subcommand for Doctor {
    type Output = Report;

    const EXAMPLES: &'static [Example] = &[example("millrace doctor"), example("millrace doctor -o json")];

    async fn run(self, cx: &mut Cx) -> Result<Report, Error> {
        let client = cx.cluster().await?;
        let cluster = cluster(client).await?;
        let mut report =
            Report { cluster_id: cluster.id.clone(), well: true, findings: Vec::new(), checks: Vec::new() };
        let reached = connectivity::probe_brokers(client, &cluster).await;
        report.add("addresses and certificates", Ok(connectivity::findings(&reached, &cluster)));
        report.add("partitions", replicas::check(client, &cluster).await);
        let working: Vec<_> = reached
            .iter()
            .filter(|reported| reported.outcome.is_ok())
            .map(|reported| reported.broker.clone())
            .collect();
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
        report.findings.sort_by_key(|finding| finding.severity);
        controllers::prioritize_lost_quorum(&mut report.findings, &reached);
        report.well = report.findings.iter().all(|finding| finding.severity == Severity::Note);
        if !report.well {
            cx.mark_unhealthy();
        }
        Ok(report)
    }
}
