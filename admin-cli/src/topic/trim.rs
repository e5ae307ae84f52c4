//! `millrace topic trim`.

use clap::Args;
use millrace_admin::records::{Cut, TrimPlan};
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};
use crate::records::Position;
use crate::terminal::Destructive;

/// Delete the oldest records of a topic.
///
/// A position is an offset, an age such as 90s, 10m, 2h or 3d, or a time such as 2026-01-31T08:00:00Z; end deletes all
/// records. The remaining records keep their offsets.
#[derive(Debug, Args)]
pub struct Trim {
    /// Topic name
    topic: String,
    /// Delete the records before this position
    #[arg(long, value_name = "PLACE")]
    before: Position,
    /// Trim only these partitions
    #[arg(long, short, value_delimiter = ',')]
    partitions: Vec<i32>,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Trimmed {
    topic: String,
    dry_run: bool,
    partitions: Vec<Cut>,
    #[serde(skip)]
    records: i64,
}

impl Trimmed {
    fn new(plan: TrimPlan, dry_run: bool) -> Trimmed {
        Trimmed { records: plan.records(), topic: plan.topic, dry_run, partitions: plan.partitions }
    }
}

impl Row for Cut {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("PARTITION", |part| part.partition);
        columns.number("BEGAN AT", |part| part.begin_before);
        columns.number("BEGINS AT", |part| part.begin);
        columns.number("END", |part| part.end);
    }
}

impl Render for Trimmed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be deleted" } else { "deleted" };
        page.line(format_args!("{} record(s) of {} {would}", self.records, self.topic));
        page.table(&self.partitions);
    }

    fn names(&self) -> Vec<String> {
        if self.partitions.is_empty() { Vec::new() } else { vec![self.topic.clone()] }
    }
}

impl Subcommand for Trim {
    type Output = Trimmed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic trim orders --before 7d --dry-run").given(FILLED),
        example("millrace topic trim orders --before 5 --partitions 0 --yes").given(FILLED),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Trimmed, Error> {
        let topic = &self.topic;
        let mut plan = TrimPlan::new(cx.cluster().await?, topic, &self.partitions, self.before).await?;
        let records = plan.records();
        if self.guard.dry_run() || records == 0 {
            return Ok(Trimmed::new(plan, self.guard.dry_run()));
        }

        let everything = plan.partitions.iter().all(|cut| cut.begin == cut.end);
        let which = if everything { "which leaves these partitions empty" } else { "the oldest of each partition" };
        self.guard.confirm(&format!("{records} record(s) of {topic} will be deleted, {which}."))?;

        for (partition, error) in TrimPlan::apply(cx.cluster().await?, topic, &plan.begins()).await? {
            cx.report_error(&error);
            plan.partitions.retain(|cut| cut.partition != partition);
        }
        Ok(Trimmed::new(plan, false))
    }
}

const FILLED: &[&str] = &["millrace topic create orders", "seq 20 | millrace produce orders"];
