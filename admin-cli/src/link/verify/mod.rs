//! `millrace link verify`.

mod compare;
mod cursor;
mod tombstones;

use std::collections::HashMap;

use clap::Args;
use millrace_admin::links::{Link, LinkedPartition, LinkedTopic};
use millrace_client::Client;
use millrace_metadata::config::{list_items, parse_bool};
use millrace_wire::extensions::{AlterLinksRequest, LinkProperty, link_action, link_state};
use serde::Serialize;

use self::compare::{COPY_LACKS, Compacted, Comparison, Outcome, Side};
use self::cursor::{Cursor, Target};
use self::tombstones::MissingTombstones;
use super::comparison::{self, LONG_WAIT};
use super::options::{LINKED, TopicFilter};
use super::requests::{alter, describe, describe_refreshed, patient_broker};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Cell, Columns, Page, Progress, Render, Row};

/// Compare the copied records with the source's: offsets, timestamps, keys, values, headers and transactions.
///
/// It reads both sides in full, the source through a broker with the link's credentials. Records that are not copied
/// yet are counted, and are a difference only in a promoted topic. It also lists the topics, groups, ACLs and quotas
/// that are not copied. The exit code is 6 if there is a difference.
#[derive(Debug, Args)]
pub struct Verify {
    /// Name of the link
    name: String,
    #[command(flatten)]
    filter: TopicFilter,
}

#[derive(Debug, Serialize)]
pub struct Verified {
    link: String,
    /// True if every partition was read, none has a difference, and there are no problems.
    equal: bool,
    partitions: Vec<VerifiedPartition>,
    /// What else the link selects and does not copy.
    problems: Vec<comparison::Difference>,
}

#[derive(Debug, Serialize)]
struct VerifiedPartition {
    topic: String,
    partition: i32,
    /// The compared offsets.
    start_offset: i64,
    end_offset: i64,
    /// The records and transaction markers that are equal on both sides.
    records: u64,
    /// The source's offsets from `end_offset` on.
    not_copied: i64,
    differences: u64,
    /// The first five of them.
    examples: Vec<Difference>,
    /// From before the comparison.
    #[serde(skip)]
    unproven_tail_id: i64,
}

#[derive(Debug, Serialize)]
struct Difference {
    offset: i64,
    what: &'static str,
}

impl Row for VerifiedPartition {
    fn columns(columns: &mut Columns<VerifiedPartition>) {
        columns.text("PARTITION", |row| format!("{}-{}", row.topic, row.partition));
        columns.number("FROM", |row| row.start_offset);
        columns.number("TO", |row| row.end_offset);
        columns.number("EQUAL", |row| row.records);
        columns.number("NOT COPIED", |row| row.not_copied);
        columns.number("DIFFERENCES", |row| row.differences);
        columns.text("FIRST", |row| {
            row.examples.first().map(|it| Cell::bad(format!("offset {}: {}", it.offset, it.what)))
        });
    }
}

impl Render for Verified {
    fn page(&self, page: &mut Page) {
        page.rows(&self.partitions);
        for problem in &self.problems {
            problem.show(page);
        }
        page.gap();

        let records: u64 = self.partitions.iter().map(|partition| partition.records).sum();
        let differences: u64 = self.partitions.iter().map(|partition| partition.differences).sum();
        let result = match differences {
            0 if self.equal => Cell::good(format!("{records} record(s) are equal")),
            0 if !self.problems.is_empty() => Cell::bad("not everything is copied"),
            0 => Cell::bad("some partitions could not be compared"),
            _ => Cell::bad(format!("{differences} difference(s)")),
        };
        page.fields([("result", result)]);
    }

    fn names(&self) -> Vec<String> {
        self.partitions.iter().map(Row::name).collect()
    }
}

impl Subcommand for Verify {
    type Output = Verified;
    const EXAMPLES: &'static [Example] = &[example("millrace link verify old").given(LINKED).on(Stage::Link)];

    async fn run(self, cx: &mut Cx) -> Result<Verified, Error> {
        let client = &cx.cluster().await?.clone();
        let link = describe_refreshed(client, &self.name).await?;
        let known = comparison::Comparison::fetch(client, &link, LONG_WAIT).await?;
        let problems: Vec<_> = known.problems().filter(|problem| self.filter.concerns(problem)).cloned().collect();
        let link = describe(client, &self.name).await?;
        if problems.is_empty() {
            self.filter.check(&link)?;
        }

        let Compared { partitions, mut errors } =
            compare_topics(client, &link, &self.filter.select(&link), &known).await?;
        if link.state == link_state::PAUSED {
            let what = "the link is paused, so new topics, groups and ACLs of the source are not compared";
            cx.warn(&Error::failed(what, format!("Run `millrace link resume {}`.", self.name)));
        } else if !known.is_fresh {
            let what = format!("the topics, groups and ACLs were not compared within {LONG_WAIT:?}");
            errors.push(Error::failed(what, "Run `millrace doctor` to find the cause."));
        }
        for error in &errors {
            cx.report_error(error);
        }

        let equal = errors.is_empty() && problems.is_empty() && partitions.iter().all(|it| it.differences == 0);
        if !equal {
            cx.mark_unhealthy();
        }
        Ok(Verified { link: self.name, equal, partitions, problems })
    }
}

#[derive(Default)]
pub struct Compared {
    partitions: Vec<VerifiedPartition>,
    /// Of the partitions that could not be read.
    errors: Vec<Error>,
}

impl Compared {
    /// # Errors
    /// The first partition that differs, or else one that could not be read.
    pub fn require_equal(mut self) -> Result<(), Error> {
        for VerifiedPartition { topic, partition, examples, .. } in &self.partitions {
            if let Some(Difference { offset, what }) = examples.first() {
                let what = format!("{topic}-{partition} differs from its source at offset {offset}: {what}");
                return Err(Error::failed(
                    what,
                    "Delete that topic here to copy it again, or promote it alone with --topics and --force.",
                ));
            }
        }
        self.errors.pop().map_or(Ok(()), Err)
    }
}

/// Compares the records, and tells the link where it need no longer doubt the keys.
pub async fn compare_topics(
    client: &Client,
    link: &Link,
    topics: &[&LinkedTopic],
    known: &comparison::Comparison,
) -> Result<Compared, Error> {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let policies = client.topic_config(&names, "cleanup.policy").await?;
    let broker = &patient_broker(client).await?;

    let count: usize = topics.iter().map(|topic| topic.partition_count as usize).sum();
    let mut progress = Progress::items(count as u64, "partitions");
    let mut all = Compared::default();

    for topic in topics {
        let metadata = client.metadata(Some(std::slice::from_ref(&topic.name))).await?;
        if let Err(error) =
            metadata.topics.iter().try_for_each(|it| check(&format!("topic {}", topic.name), it.error_code, None))
        {
            all.errors.push(error);
            continue;
        }

        let compacted =
            compacted_sides(link, policies.get(&topic.name).map_or("", String::as_str), known.doubts_keys(&topic.name));
        if !topic.has_all_partitions() {
            let what = format!("some partitions of {} have no leader", topic.name);
            all.errors.push(Error::failed(what, "Run `millrace doctor` to find the cause."));
        }

        let first = all.partitions.len();
        for partition in &topic.partitions {
            let target = Target { client, broker, topic: &topic.name, partition: partition.partition };
            match verify(target, topic, partition, compacted).await {
                Ok(verified) => all.partitions.push(verified),
                Err(error) => {
                    let what = format!("{}-{}: {}", topic.name, partition.partition, error.what());
                    all.errors.push(Error::failed(what, error.remedy()));
                }
            }
            progress.at(all.partitions.len() as u64);
        }

        if known.doubts_keys(&topic.name) {
            all.errors.extend(confirm_keys(client, &link.name, &topic.name, &all.partitions[first..]).await.err());
        }
    }
    Ok(all)
}

/// `policy` is the copy's. The source may have another, or have had one if the link `doubts_keys`.
fn compacted_sides(link: &Link, policy: &str, doubts_keys: bool) -> Compacted {
    let setting = |key: &str| link.settings.get(key).map(|value| value.trim());
    let may_differ = setting("topic.config.cleanup.policy").is_some()
        || setting("config.properties.exclude").is_some()
        || setting("sync.topic.configs.enabled").and_then(parse_bool) == Some(false);

    if list_items(policy).contains(&"compact") {
        Compacted::Both
    } else if may_differ || doubts_keys {
        Compacted::Source
    } else {
        Compacted::Neither
    }
}

async fn confirm_keys(client: &Client, link: &str, topic: &str, partitions: &[VerifiedPartition]) -> Result<(), Error> {
    let equal = partitions.iter().filter(|partition| partition.differences == 0);
    let ends = equal.map(|it| LinkProperty {
        key: it.partition.to_string(),
        value: Some(format!("{} {}", it.end_offset, it.unproven_tail_id)),
    });

    let request = AlterLinksRequest {
        action: link_action::CONFIRM_KEYS,
        name: link.to_owned(),
        topics: vec![topic.to_owned()],
        settings: ends.collect(),
        ..Default::default()
    };
    alter(client, &request).await
}

async fn verify(
    target: Target<'_>,
    topic: &LinkedTopic,
    partition: &LinkedPartition,
    compacted: Compacted,
) -> Result<VerifiedPartition, Error> {
    // The copy first, so that the source cannot seem to end before it or to start after it.
    let mut copy = Cursor::open(target, Side::Copy).await?;
    let mut source = Cursor::open(target, Side::Source).await?;
    let copied_end = if topic.is_promoted() { partition.end_offset } else { copy.end };
    let copy_start = copy.start;
    let source_start = source.start;
    let source_end = source.source_end;

    let end = copied_end.min(source.end);
    let mut outcome = compare(target, &mut source, &mut copy, end, compacted).await?;
    if topic.is_promoted() && compacted == Compacted::Both && copy.end > copied_end {
        for (_, what) in outcome.examples.iter_mut().filter(|(_, what)| *what == COPY_LACKS) {
            *what = "the copy lacks the record, whose key may have been deleted after the promotion";
        }
    }
    if source_end < copied_end {
        outcome.add(source_end, "the source ends before the copy");
    }
    if topic.is_promoted() && source_end > copied_end {
        outcome.add(copied_end, "the source has further records");
    }
    if !topic.is_promoted() && copy_start > source_start {
        outcome.add(source_start, "the copy starts after the source");
    }

    Ok(VerifiedPartition {
        topic: topic.name.clone(),
        partition: partition.partition,
        start_offset: copy_start.max(source_start).min(end),
        end_offset: end,
        records: outcome.equal,
        not_copied: source_end - end.max(source_start).min(source_end),
        differences: outcome.differences,
        examples: outcome.examples.into_iter().map(|(offset, what)| Difference { offset, what }).collect(),
        unproven_tail_id: partition.unproven_tail_id,
    })
}

async fn compare<'a>(
    target: Target<'a>,
    source: &mut Cursor<'a>,
    copy: &mut Cursor<'a>,
    end: i64,
    compacted: Compacted,
) -> Result<Outcome, Error> {
    let mut comparison = Comparison::new(compacted);

    loop {
        // Retention on either side can move the start during the comparison.
        let start = source.start.max(copy.start);
        let theirs = source.peek(start).await?.map_or(end, |entry| entry.record.offset);
        let ours = copy.peek(start).await?.map_or(end, |entry| entry.record.offset);
        if source.start.max(copy.start) != start {
            continue;
        }
        if theirs.min(ours) >= end {
            break;
        }

        let offset = theirs.min(ours);
        match (source.pop_at(offset), copy.pop_at(offset)) {
            (Some(theirs), Some(ours)) => comparison.both(&theirs, &ours),
            (Some(theirs), None) => comparison.only(Side::Source, &theirs),
            (None, Some(ours)) => comparison.only(Side::Copy, &ours),
            (None, None) => {}
        }
    }

    let start = source.start.max(copy.start);
    for (side, cursor) in [(Side::Source, source), (Side::Copy, copy)] {
        if comparison.has_open_questions() {
            // A cleaner may have used records that have arrived during the comparison.
            cursor.extend().await?;
        }
        while comparison.has_open_questions()
            && let Some(offset) = cursor.peek(end).await?.map(|entry| entry.record.offset)
            && let Some(entry) = cursor.pop_at(offset)
        {
            comparison.observe(side, &entry);
        }
    }

    let tombstones = [Side::Source, Side::Copy].map(|side| (side, comparison.take_tombstones(side)));
    let mut outcome = comparison.finish(start);
    for (side, offsets) in tombstones.into_iter().filter(|(_, offsets)| !offsets.is_empty()) {
        for offset in needed_tombstones(Cursor::open(target, side.other()).await?, offsets).await? {
            outcome.add_missing(offset, side);
        }
    }
    Ok(outcome)
}

/// The offsets of those tombstones whose keys have an earlier value on the side that lacks them.
async fn needed_tombstones(mut cursor: Cursor<'_>, offsets: HashMap<u64, i64>) -> Result<Vec<i64>, Error> {
    let mut tombstones = MissingTombstones::new(offsets);

    while let Some(offset) = cursor.peek(0).await?.map(|entry| entry.record.offset)
        && let Some(entry) = cursor.pop_at(offset)
    {
        tombstones.observe(&entry);
    }
    Ok(tombstones.finish())
}
