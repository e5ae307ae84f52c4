//! `millrace doctor`.

use clap::Args;
use millrace_admin::doctor::{Report, Severity, diagnose};

use crate::admin::findings::show;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render};

/// Diagnose current and imminent cluster problems, and suggest fixes.
///
/// Connects to every broker at its advertised address, and checks certificates, clocks, partitions, disks, controllers,
/// ACLs, open transactions, consumer lag, links and hot shards. Changes nothing. The exit code is 6 if something needs fixing.
#[derive(Debug, Args)]
pub struct Doctor {}

impl Render for Report {
    fn page(&self, page: &mut Page) {
        for finding in &self.findings {
            show(finding, page);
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
            0 if done.len() < self.checks.len() => {
                page.fields([("no problem found;", format!("checked {checked}").into())])
            }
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
        let report = diagnose(cx.cluster().await?).await?;
        if !report.well {
            cx.mark_unhealthy();
        }
        Ok(report)
    }
}
