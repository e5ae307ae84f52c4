//! `millrace storage recover-quorum`.

use std::path::PathBuf;

use clap::Args;
use millrace_admin::storage_tool::{Action, QuorumReport};
use serde::Serialize;

use super::tool;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render, listed};
use crate::terminal::Destructive;

/// Form a new controller quorum from one stopped, surviving controller.
///
/// Use it only if half of the controllers or more have lost their disks, and on one controller only: the one for which
/// --dry-run shows the highest term, then index. It lists the loss and asks first. Start this node, then the others,
/// which become voters again by themselves.
#[derive(Debug, Args)]
pub struct RecoverQuorum {
    /// metadata.log.dir, or else the first directory of log.dirs
    directory: PathBuf,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Recovery {
    dry_run: bool,
    #[serde(flatten)]
    report: QuorumReport,
}

impl Recovery {
    fn losses(&self) -> Vec<String> {
        let mut losses = vec![
            format!("any metadata change after term {}, index {}", self.report.term, self.report.index),
            format!("any record that is only on these nodes: {}", self.names().join(", ")),
        ];
        for partition in &self.report.partitions_at_risk {
            losses.push(format!("possibly the latest records of {partition}, which has no surviving in-sync replica"));
        }
        losses
    }
}

impl Render for Recovery {
    fn page(&self, page: &mut Page) {
        let survivor = self.report.survivor;
        if self.report.lost_voters.is_empty() {
            return page.line(format!("nothing to recover: controller {survivor} is already the only voter"));
        }

        for loss in self.losses() {
            page.line(format!("lost: {loss}"));
        }
        if self.dry_run {
            page.line(format!("controller {survivor} would form a new quorum with this loss"));
        } else {
            page.line(format!(
                "controller {survivor} is the only voter of a new quorum; start it, then the other nodes"
            ));
        }
    }

    fn names(&self) -> Vec<String> {
        self.report.lost_voters.iter().map(ToString::to_string).collect()
    }
}

impl RecoverQuorum {
    fn call(&self, commit: bool) -> Result<Recovery, Error> {
        let report = tool::call(&self.directory, Action::RecoverQuorum { commit })?;
        Ok(Recovery { dry_run: self.guard.dry_run(), report })
    }
}

impl Subcommand for RecoverQuorum {
    type Output = Recovery;

    const EXAMPLES: &'static [Example] =
        &[example("millrace storage recover-quorum node1 --dry-run").given(&["stop 1"]).on(Stage::Cluster)];

    async fn run(self, _: &mut Cx) -> Result<Recovery, Error> {
        let plan = self.call(false)?;
        if plan.dry_run || plan.report.lost_voters.is_empty() {
            return Ok(plan);
        }

        self.guard.confirm(&format!(
            "Controller {} will replace the quorum, even if that still works. Stop the other controllers first. The \
             cluster will continue without these:{}",
            plan.report.survivor,
            listed(plan.losses())
        ))?;
        self.call(true)
    }
}
