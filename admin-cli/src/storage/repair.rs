//! `millrace storage repair`.

use std::path::PathBuf;

use clap::Args;
use millrace_admin::storage_tool::{Action, RepairOutcome, RepairSteps};
use serde::Serialize;

use super::verify::Report;
use super::{GIVEN, tool};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render, Row, listed};
use crate::terminal::Destructive;
use crate::text::byte_size;

/// Rebuild a stopped, damaged data directory from what is still readable.
///
/// Use it only if no replica and no backup has the records: a broker with intact replicas repairs itself. It lists the
/// loss and asks first. It keeps the damaged store as store.damaged-N, so the disk needs room for a second copy.
#[derive(Debug, Args)]
pub struct Repair {
    /// One directory of log.dirs
    directory: PathBuf,
    /// Let the broker start although this directory, or the cluster's metadata, is an older copy
    #[arg(long)]
    accept_stale: bool,
    /// Delete the logs of partitions that the cluster's metadata does not know
    #[arg(long)]
    delete_unknown: bool,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Repaired {
    dry_run: bool,
    /// What is lost.
    losses: Vec<String>,
    /// What is damaged but kept.
    recovered: Vec<String>,
    /// Where the damaged store is now.
    kept: Option<PathBuf>,
}

impl Render for Repaired {
    fn page(&self, page: &mut Page) {
        for loss in self.losses.iter() {
            page.line(format!("lost: {loss}"));
        }
        for range in self.recovered.iter() {
            page.line(range);
        }

        match (&self.kept, self.dry_run) {
            _ if self.losses.is_empty() && self.recovered.is_empty() => page.line("nothing to repair"),
            (_, true) if self.losses.is_empty() => page.line("would be repaired"),
            (_, true) => page.line("would be repaired with this loss"),
            (Some(kept), false) => page.line(format_args!("repaired; the damaged store is kept in {}", kept.display())),
            (None, false) => page.line("repaired"),
        }
    }

    fn names(&self) -> Vec<String> {
        self.losses.clone()
    }
}

impl Subcommand for Repair {
    type Output = Repaired;

    const EXAMPLES: &'static [Example] = &[
        example("millrace storage repair data --dry-run").given(GIVEN),
        example("millrace storage repair data --yes").given(GIVEN),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Repaired, Error> {
        let report = Report::of(&self.directory)?;
        let Repair { accept_stale, delete_unknown, .. } = &self;
        for problem in &report.0.other_problems {
            cx.report_error(&Error::failed(problem, "This command cannot repair that; see docs/recovery.md."));
        }
        let mut losses = report.losses();
        let recovered = report.recoverable();
        let rebuild = !report.damage().is_empty();
        if !report.0.store_problems.is_empty() {
            losses.push(
                "records after the last readable one of each partition, whose offsets will be assigned again"
                    .to_owned(),
            );
        }
        if *accept_stale {
            losses.push("everything that was written after the older copy was made".to_owned());
        }
        let unknown = report.0.partitions.iter().filter(|partition| partition.unknown && *delete_unknown);
        losses.extend(unknown.map(|one| format!("{}: {}, unknown to the metadata", one.name(), byte_size(one.bytes))));
        if self.guard.dry_run() || (losses.is_empty() && !rebuild) {
            return Ok(Repaired { dry_run: self.guard.dry_run(), losses, recovered, kept: None });
        }

        let sections =
            [("The broker will continue without these:", &losses), ("The repair will keep these:", &recovered)];
        let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        let question: Vec<_> = sections.map(|(title, lines)| format!("{title}{}", listed(lines))).collect();
        self.guard.confirm(&question.join("\n"))?;

        let steps = RepairSteps { rebuild, accept_stale: *accept_stale, delete_unknown: *delete_unknown };
        let RepairOutcome { kept } = tool::call(&self.directory, Action::Repair(steps))?;
        Ok(Repaired { dry_run: false, losses, recovered, kept })
    }
}
