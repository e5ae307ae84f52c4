//! `millrace group reset-offsets`.

use std::path::PathBuf;

use clap::Args;
use millrace_admin::groups::Uncommitted;
use millrace_admin::groups::reset::{Clamped, Moved, Plan, Target, TopicSelection};
use millrace_client::Offsets;
use millrace_metadata::text::decode;
use serde::Serialize;

use super::READ;
use super::aws_consumer::require_kafka_group;
use super::offsets_file;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Format, Page, Render, Row, warn};
use crate::terminal::Destructive;
use crate::text::visible;
use crate::timestamp::moment;

/// Reset a group's committed offsets.
///
/// The group must have no members. A partition with no record at or after the given time is reset to its end. An
/// out-of-range offset is clamped to the partition's start or end.
#[derive(Debug, Args)]
pub struct ResetOffsets {
    /// Group name; with --topic, the group need not exist
    group: String,
    /// A topic (orders) or some of its partitions (orders:0,2) (repeatable)
    #[arg(long, value_parser = TopicSelection::read)]
    topic: Vec<TopicSelection>,
    #[command(flatten)]
    to: ResetTarget,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
#[command(next_help_heading = "Target")]
struct ResetTarget {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset to a time, such as 2026-01-31T12:00:00Z, or an age, such as 30m, 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = moment)]
    to_time: Option<i64>,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Shift by this many offsets; negative values move back
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the offsets in a file with lines of topic,partition,offset, as kafka-consumer-groups.sh exports them
    #[arg(long, value_name = "FILE", conflicts_with = "topic")]
    from_file: Option<PathBuf>,
}

impl ResetTarget {
    /// `listed` has the offsets of `--from-file`.
    fn target(&self, listed: Offsets) -> Target {
        let flag = self.to_earliest.then_some(Target::Earliest).or(self.to_latest.then_some(Target::Latest));
        let value = self.to_time.map(Target::Time).or(self.to_offset.map(Target::Offset));
        flag.or(value).or(self.shift_by.map(Target::Shift)).unwrap_or(Target::Listed(listed))
    }
}

/// The group's new offsets.
#[derive(Debug, Serialize)]
pub struct Reset {
    name: String,
    dry_run: bool,
    partitions: Vec<Moved>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clamped: Vec<Clamped>,
    /// Partitions that were not reset because they have no committed offset and were not named.
    skipped: Uncommitted,
}

impl Row for Moved {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |moved| moved.topic.clone());
        columns.number("PARTITION", |moved| moved.partition);
        columns.number("BEFORE", |moved| moved.before);
        columns.number("NOW", |moved| moved.offset);
        columns.number("CHANGE", |moved| moved.before.map(|before| format!("{:+}", moved.offset - before)));
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl Render for Reset {
    fn page(&self, page: &mut Page) {
        let verb = if self.dry_run { "would have" } else { "has" };
        page.line(format_args!("group {} {verb} new offsets in {} partition(s)", self.name, self.partitions.len()));
        page.rows(&self.partitions);
        for clamped in &self.clamped {
            page.line(clamped);
        }
        if let Some(names) = self.skipped.names() {
            page.line(format_args!("Not reset, because no offset is committed: {names}. Use --topic to include them."));
        }
    }

    fn names(&self) -> Vec<String> {
        self.partitions.iter().map(Row::name).collect()
    }
}

fn read_offsets(path: &std::path::Path) -> Result<Offsets, Error> {
    let text = std::fs::read(path).map(|bytes| decode(&bytes)).map_err(|error| error.to_string());
    text.and_then(|text| offsets_file::parse(&text)).map_err(|why| {
        Error::usage(format!("{}: {why}", path.display()), "Write one line of topic,partition,offset per partition.")
    })
}

impl Subcommand for ResetOffsets {
    type Output = Reset;

    const EXAMPLES: &'static [Example] = &[
        example("millrace group reset-offsets billing --to-earliest --dry-run").given(READ),
        example("millrace group reset-offsets billing --to-time 2h --topic orders --yes").given(READ),
        example("millrace group reset-offsets billing --shift-by -1 --topic orders:0 --yes").given(READ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Reset, Error> {
        let listed = self.to.from_file.as_deref().map(read_offsets).transpose()?.unwrap_or_default();
        let chosen = [self.topic, TopicSelection::of(&listed)].concat();
        let client = cx.cluster().await?;
        require_kafka_group(client, &self.group).await?;
        let coordinator = client.coordinator(&self.group).await?;
        let plan = Plan::new(client, &coordinator, &self.group, &chosen, &self.to.target(listed)).await?;

        if !self.guard.dry_run() && !plan.moved.is_empty() {
            let lines = plan.moved.iter().map(|one| {
                let before = one.before.map_or_else(|| "nothing".to_owned(), |before| before.to_string());
                format!("\n  {}: {} instead of {before}", one.name(), one.offset)
            });
            let loss = format!(
                "The committed offsets of group {} will be overwritten:{}",
                visible(self.group.clone()),
                lines.chain(plan.clamped.iter().map(|clamped| format!("\n  {clamped}"))).collect::<String>()
            );
            self.guard.confirm(&loss)?;
            plan.apply(client, &coordinator, &self.group).await?;
        }

        if cx.format() == Format::Name {
            for clamped in &plan.clamped {
                warn(&clamped.to_string());
            }
        }

        Ok(Reset {
            name: self.group,
            dry_run: self.guard.dry_run(),
            partitions: plan.moved,
            clamped: plan.clamped,
            skipped: plan.skipped,
        })
    }
}
