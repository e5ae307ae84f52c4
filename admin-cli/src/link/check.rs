//! `millrace link check`.

use clap::Args;
use millrace_admin::doctor::{Finding, Severity};
use millrace_wire::extensions::CheckLinkRequest;
use serde::Serialize;

use super::options::{SettingOptions, SourceOptions};
use super::requests::check_source;
use crate::admin::findings::show;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render};
use crate::text::duration;

/// Show what a link would not copy, how large the source is, and how long the first copy would take.
///
/// A broker of this cluster connects to the source and reads from it for two seconds. Changes nothing. The exit code is
/// 6 if something would not work.
#[derive(Debug, Args)]
pub struct Check {
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    settings: SettingOptions,
}

#[derive(Debug, Serialize)]
pub struct Checked {
    source_cluster_id: String,
    brokers: i32,
    topics: i32,
    partitions: i32,
    groups: i32,
    /// Of one replica.
    bytes: Option<u64>,
    estimate_ms: Option<i64>,
    /// False if a finding is a problem.
    ready: bool,
    findings: Vec<Finding>,
}

impl Render for Checked {
    fn page(&self, page: &mut Page) {
        let time = self.estimate_ms.map(|ms| format!("about {}, from a short sample", duration(ms.max(1000))));
        page.fields([
            ("source", format!("cluster {}, {} broker(s)", self.source_cluster_id, self.brokers).into()),
            ("topics", format!("{}, with {} partition(s)", self.topics, self.partitions).into()),
            ("groups", self.groups.into()),
            ("size", self.bytes.map(Cell::bytes).into()),
            ("first copy", time.into()),
        ]);

        for finding in &self.findings {
            show(finding, page);
        }
        page.gap();
        let result = if self.ready { Cell::good("ready to link") } else { Cell::bad("not everything would be copied") };
        page.fields([("result", result)]);
    }

    fn names(&self) -> Vec<String> {
        self.findings.iter().map(|finding| finding.what.clone()).collect()
    }
}

impl Subcommand for Check {
    type Output = Checked;
    const EXAMPLES: &'static [Example] = &[example("millrace link check --source kafka-1:9092").on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Checked, Error> {
        let request = CheckLinkRequest { connection: self.source.to_wire()?, settings: self.settings.to_wire() };
        let response = check_source(cx.cluster().await?, &request).await?;

        let findings: Vec<Finding> = response.findings.iter().map(Finding::from).collect();
        let ready = findings.iter().all(|finding| finding.severity != Severity::Problem);
        if !ready {
            cx.mark_unhealthy();
        }

        Ok(Checked {
            source_cluster_id: response.source_cluster_id,
            brokers: response.brokers,
            topics: response.topics,
            partitions: response.partitions,
            groups: response.groups,
            bytes: response.bytes.try_into().ok(),
            estimate_ms: Some(response.estimate_ms).filter(|ms| *ms >= 0),
            ready,
            findings,
        })
    }
}
