//! `millrace doctor`.

use clap::Args;
use millrace_admin::doctor::{Finding, Report, Severity, diagnose};

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render};

/// Diagnose current and imminent cluster problems, and suggest fixes.
///
/// Connects to every broker at its advertised address, and checks certificates, clocks, partitions, disks, controllers,
/// ACLs, open transactions and hot shards. Changes nothing. The exit code is 6 if something needs fixing.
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
            0 => page.fields([("healthy;", Cell::good(format!("checked {checked}")))]),
            count => page.fields([("checked", checked.into()), ("findings", Cell::bad(count.to_string()))]),
        }
    }

    fn names(&self) -> Vec<String> {
        self.findings.iter().map(|finding| finding.what.clone()).collect()
    }
}

fn show(finding: &Finding, page: &mut Page) {
    page.gap();
    let what = finding.what.clone();
    let head = match finding.severity {
        Severity::Problem => ("PROBLEM", Cell::bad(what)),
        Severity::Warning => ("WARNING", Cell::warning(what)),
        Severity::Note => ("NOTE", what.into()),
    };
    let remedy = ("remedy ", finding.remedy.as_str().into());
    match &finding.command {
        Some(command) => page.fields([head, remedy, ("command", command.as_str().into())]),
        None => page.fields([head, remedy]),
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
