//! `millrace storage verify`.

use std::path::{Path, PathBuf};

use clap::Args;
use millrace_admin::storage_tool::{Action, DamagedRange, PartitionReport, StoreReport};
use serde::Serialize;

use super::{GIVEN, tool};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};

const CORRECTED: &str =
    "need a check, because one byte was corrected from the checksum and larger damage can look the same";

/// Read everything in a stopped data directory, and list the damaged files and lost offsets.
///
/// Nothing is changed. The exit code is 6 if there is damage.
#[derive(Debug, Args)]
pub struct Verify {
    /// One directory of log.dirs, or metadata.log.dir
    directory: PathBuf,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Report(pub StoreReport);

impl Row for PartitionReport {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("PARTITION", PartitionReport::name);
        columns.number("START", |one| one.start_offset);
        columns.number("END", |one| one.end_offset);
        columns.number("SIZE", |one| Cell::bytes(one.bytes));
        columns.number("LOST", |one| one.lost.iter().map(|lost| lost.last_offset - lost.first_offset + 1).sum::<i64>());
    }

    fn name(&self) -> String {
        if self.partition < 0 { self.topic.clone() } else { format!("{}-{}", self.topic, self.partition) }
    }
}

impl Report {
    pub fn of(dir: &Path) -> Result<Report, Error> {
        tool::call(dir, Action::Verify).map(Report)
    }

    /// One line for each damaged file and lost range of the store.
    pub fn losses(&self) -> Vec<String> {
        let mut lines = self.0.store_problems.clone();
        for partition in &self.0.partitions {
            let name = partition.name();
            let line = |lost: &DamagedRange| {
                format!("{name}: offsets {}-{} are lost: {}", lost.first_offset, lost.last_offset, lost.cause)
            };
            lines.extend(partition.lost.iter().map(line));
            if partition.partition < 0 {
                lines.push(format!("{name}: its partition is unknown, so only `millrace storage dump` can read it"));
            }
        }

        lines
    }

    /// One line for each damaged range that a repair keeps.
    pub fn recoverable(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for partition in &self.0.partitions {
            let name = partition.name();
            for DamagedRange { first_offset, last_offset, cause } in &partition.recoverable {
                lines.push(format!("{name}: offsets {first_offset}-{last_offset} are recoverable: {cause}"));
            }
            for DamagedRange { first_offset, last_offset, cause } in &partition.corrected {
                lines.push(format!("{name}: offsets {first_offset}-{last_offset} {CORRECTED}: {cause}"));
            }
        }
        lines
    }

    /// All damage that a rebuild of the store removes.
    pub fn damage(&self) -> Vec<String> {
        [self.losses(), self.recoverable()].concat()
    }
}

impl Render for Report {
    fn page(&self, page: &mut Page) {
        page.rows(&self.0.partitions);
        page.gap();
        let damage = self.damage();
        for line in damage.iter().chain(&self.0.other_problems) {
            page.fields([("DAMAGE", Cell::bad(line))]);
        }
        if !self.0.store_problems.is_empty() {
            page.line("Records after a partition's END may be lost too.");
        }

        page.line(match (damage.is_empty(), self.0.other_problems.is_empty()) {
            (true, true) => "no damage found",
            (true, false) => "A node with two or more other controllers repairs its metadata log when it starts. Otherwise restore a backup.",
            (false, _) => "A broker repairs itself when it starts, if other replicas are intact. Otherwise restore a backup, or run `millrace storage repair`.",
        });
    }

    fn names(&self) -> Vec<String> {
        let is_damaged = |partition: &&PartitionReport| {
            !partition.lost.is_empty() || !partition.recoverable.is_empty() || !partition.corrected.is_empty()
        };
        self.0.partitions.iter().filter(is_damaged).map(Row::name).collect()
    }
}

impl Subcommand for Verify {
    type Output = Report;

    const EXAMPLES: &'static [Example] = &[example("millrace storage verify data").given(GIVEN)];

    async fn run(self, cx: &mut Cx) -> Result<Report, Error> {
        let report = Report::of(&self.directory)?;
        if !(report.damage().is_empty() && report.0.other_problems.is_empty()) {
            cx.mark_unhealthy();
        }
        Ok(report)
    }
}
