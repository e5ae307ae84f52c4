//! `millrace storage verify`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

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

#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// Damaged files of the store. Records after a partition's end offset may be lost with them.
    pub store_problems: Vec<String>,
    /// Damage that `storage repair` cannot repair.
    pub other_problems: Vec<String>,
    pub partitions: Vec<Partition>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Partition {
    /// The name, or else the topic id, or else `log-N`.
    topic: String,
    /// −1 if nothing says which partition the log belongs to.
    partition: i32,
    /// The cluster's metadata did not know the partition when the broker last ran.
    pub unknown: bool,
    start_offset: i64,
    end_offset: i64,
    /// Of the readable batches.
    pub bytes: u64,
    lost: Vec<DamagedRange>,
    /// Batches that a broker cannot read, but `storage repair` keeps.
    #[serde(default)]
    recoverable: Vec<DamagedRange>,
    /// Batches that it keeps with one byte changed, which can be wrong.
    #[serde(default)]
    corrected: Vec<DamagedRange>,
}

#[derive(Debug, Serialize, Deserialize)]
struct DamagedRange {
    first_offset: i64,
    last_offset: i64,
    cause: String,
}

impl Row for Partition {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("PARTITION", Partition::name);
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
        tool::call(dir, json!({"action": "verify"}))
    }

    /// One line for each damaged file and lost range of the store.
    pub fn losses(&self) -> Vec<String> {
        let mut lines = self.store_problems.clone();
        for partition in &self.partitions {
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
        for partition in &self.partitions {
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
        page.rows(&self.partitions);
        page.gap();
        let damage = self.damage();
        for line in damage.iter().chain(&self.other_problems) {
            page.fields([("DAMAGE", Cell::bad(line))]);
        }
        if !self.store_problems.is_empty() {
            page.line("Records after a partition's END may be lost too.");
        }

        page.line(match (damage.is_empty(), self.other_problems.is_empty()) {
            (true, true) => "no damage found",
            (true, false) => "A node with two or more other controllers repairs its metadata log when it starts. Otherwise restore a backup.",
            (false, _) => "A broker repairs itself when it starts, if other replicas are intact. Otherwise restore a backup, or run `millrace storage repair`.",
        });
    }

    fn names(&self) -> Vec<String> {
        let is_damaged = |partition: &&Partition| {
            !partition.lost.is_empty() || !partition.recoverable.is_empty() || !partition.corrected.is_empty()
        };
        self.partitions.iter().filter(is_damaged).map(Row::name).collect()
    }
}

impl Subcommand for Verify {
    type Output = Report;

    const EXAMPLES: &'static [Example] = &[example("millrace storage verify data").given(GIVEN)];

    async fn run(self, cx: &mut Cx) -> Result<Report, Error> {
        let report = Report::of(&self.directory)?;
        if !(report.damage().is_empty() && report.other_problems.is_empty()) {
            cx.mark_unhealthy();
        }
        Ok(report)
    }
}
