//! `millrace topic trim`.

use std::collections::BTreeMap;

use clap::Args;
use millrace_client::{Broker, Client, Offsets, SERVER_TIMEOUT_MS, topic_name};
use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::DeleteRecordsRequest;
use millrace_wire::kp::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Columns, Page, Render, Row};
use crate::records::{Bounds, Position};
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
    partitions: Vec<Part>,
}

#[derive(Debug, Serialize)]
struct Part {
    partition: i32,
    /// The start offset before and after.
    begin_before: i64,
    begin: i64,
    end: i64,
}

impl Row for Part {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("PARTITION", |part| part.partition);
        columns.number("BEGAN AT", |part| part.begin_before);
        columns.number("BEGINS AT", |part| part.begin);
        columns.number("END", |part| part.end);
    }
}

impl Trimmed {
    /// The number of deleted offsets, which equals the records unless compacted.
    fn records(&self) -> i64 {
        self.partitions.iter().map(|part| part.begin - part.begin_before).sum()
    }
}

impl Render for Trimmed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be deleted" } else { "deleted" };
        page.line(format_args!("{} record(s) of {} {would}", self.records(), self.topic));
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
        let client = cx.cluster().await?;
        let metadata = client.topics(std::slice::from_ref(&self.topic)).await?;
        let wanted = |_: &str, partition| self.partitions.is_empty() || self.partitions.contains(&partition);
        let bounds = Bounds::of(client, &metadata, wanted).await?;
        if let Some(missing) =
            self.partitions.iter().find(|index| !bounds.0.contains_key(&(self.topic.clone(), **index)))
        {
            let what = format!("topic {} has no partition {missing}", self.topic);
            return Err(Error::failed(what, "Run `millrace topic describe` to see the partitions."));
        }

        let highest = bounds.0.values().map(|(_, end)| *end).max().unwrap_or_default();
        if let Position::Offset(offset) = self.before
            && offset > highest
        {
            let what =
                format!("offset {offset} is beyond the end of every partition; the highest end offset is {highest}");
            return Err(Error::failed(
                what,
                format!("Use --before @{offset} for a timestamp, or --before end to delete everything."),
            ));
        }

        let cuts = bounds.find(client, &metadata, self.before).await?;
        let part = |((_, partition), (begin, end)): (&(String, i32), &(i64, i64))| Part {
            partition: *partition,
            begin_before: *begin,
            begin: cuts.get(&(self.topic.clone(), *partition)).copied().unwrap_or(*begin),
            end: *end,
        };

        let partitions = bounds.0.iter().map(part).collect();
        let mut trimmed = Trimmed { topic: self.topic.clone(), dry_run: self.guard.dry_run(), partitions };
        if self.guard.dry_run() || trimmed.records() == 0 {
            return Ok(trimmed);
        }

        let records = trimmed.records();
        let topic = &self.topic;
        let everything = trimmed.partitions.iter().all(|part| part.begin == part.end);
        let which = if everything { "which leaves these partitions empty" } else { "the oldest of each partition" };
        self.guard.confirm(&format!("{records} record(s) of {topic} will be deleted, {which}."))?;

        let leaders = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let leaders: BTreeMap<i32, i32> = leaders.map(|p| (p.partition_index, p.leader_id.0)).collect();
        for broker in metadata.brokers.iter().map(Broker::from) {
            let led = cuts.iter().filter(|((_, partition), _)| leaders.get(partition) == Some(&broker.id));
            let led: Offsets = led.map(|(key, offset)| (key.clone(), *offset)).collect();
            for (partition, error) in delete_records(cx.cluster().await?, &broker, &led).await? {
                cx.report_error(&error);
                trimmed.partitions.retain(|part| part.partition != partition);
            }
        }

        Ok(trimmed)
    }
}

const FILLED: &[&str] = &["millrace topic create orders", "seq 20 | millrace produce orders"];

/// Asks a leader to delete the records before these offsets. Returns the partitions that failed.
async fn delete_records(client: &Client, leader: &Broker, offsets: &Offsets) -> Result<Vec<(i32, Error)>, Error> {
    let Some(((name, _), _)) = offsets.first_key_value() else { return Ok(Vec::new()) };
    let partitions = offsets.iter().map(|((_, index), offset)| {
        DeleteRecordsPartition::default().with_partition_index(*index).with_offset(*offset)
    });
    let topic = DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions.collect());
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(SERVER_TIMEOUT_MS);
    let response = client.mutate_at(leader, &request).await?;
    let reported = response.topics.iter().flat_map(|topic| &topic.partitions);
    let refused = reported.filter_map(|reported| {
        let subject = format!("partition {name}-{}", reported.partition_index);
        let is_compact_only = reported.error_code == ErrorCode::PolicyViolation.code();
        let why = is_compact_only.then_some("Records can be trimmed only if cleanup.policy includes delete.");
        check(&subject, reported.error_code, why).err().map(|error| (reported.partition_index, error))
    });
    Ok(refused.collect())
}
