//! `millrace topic copy`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use millrace_admin::placement::placed;
use millrace_admin::reassign::moving;
use millrace_client::Client;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::admin::topics::NewTopic;
use millrace_client::producer::{Acks, Producer};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::MetadataResponse;
use serde::Serialize;
use uuid::Uuid;

use super::copy_ends::{by_partition, committed_ends, written_batches};
use super::copy_job::CopyJob;
use super::copy_merge::shrunk;
use super::copy_schemas::check_schemas;
use super::copy_settings::CopySettings;
use super::copy_tombstones::TombstoneWindow;
use super::offset_map::{Checkpoint, OffsetMap};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, Exit, check};
use crate::output::{Page, Progress, Render};
use crate::records::Codec;
use crate::terminal::DryRun;

/// Copy a topic to a new name, optionally with a different partition count.
///
/// The copy gets the source's settings and all records present when the command starts, in timestamp order. If the
/// partition count is unchanged, each record keeps its partition; otherwise keyed records are partitioned as a producer
/// would. The offset map relates source offsets to offsets in the copy. Repeat the command to resume after an
/// interruption; no record is copied twice.
#[derive(Debug, Args)]
pub struct Copy {
    /// Source topic
    topic: String,
    /// Destination topic
    to: String,
    /// Partition count of the copy [default: that of the source]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Compression codec
    #[arg(long, short = 'z', value_enum, default_value_t)]
    compression: Codec,
    /// File that records the copy's progress [default: TOPIC-TO.offsets]
    #[arg(long, value_name = "FILE")]
    offset_map: Option<PathBuf>,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Copied {
    topic: String,
    to: String,
    dry_run: bool,
    /// Records copied by this run. With `--dry-run` this counts offsets, which exceeds the records in a compacted
    /// topic.
    records: u64,
    partitions: i32,
    offset_map: PathBuf,
}

impl Render for Copied {
    fn page(&self, page: &mut Page) {
        let Copied { topic, to, records, partitions, .. } = self;
        let (copied, has, maps) =
            if self.dry_run { ("would be copied", "would have", "would map") } else { ("copied", "has", "maps") };
        page.line(format_args!(
            "{records} record(s) of {topic} {copied} to {to}, which {has} {partitions} partition(s)"
        ));
        page.line(format_args!("{} {maps} the offsets of {topic} to those of {to}", self.offset_map.display()));
    }

    fn names(&self) -> Vec<String> {
        vec![self.to.clone()]
    }
}

impl Subcommand for Copy {
    type Output = Copied;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic copy orders orders-12 --partitions 12").given(FILLED),
        example("millrace topic copy orders orders-12 --partitions 12 --dry-run").given(FILLED),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Copied, Error> {
        // The connection reads the settings first, because their file may be a pipe.
        cx.cluster().await?;
        check_schemas(cx.access(), &self.topic, &self.to).await?;

        let path = self.offset_map.clone().unwrap_or_else(|| format!("{}-{}.offsets", self.topic, self.to).into());
        let mut map = if self.only.dry_run { OffsetMap::open(&path)? } else { OffsetMap::lock(&path)? };
        if !self.only.dry_run {
            cx.set_interrupt_message("The copy is incomplete. Repeat the command to resume it.");
        }
        let client = cx.cluster().await?;
        let source = client.topics(std::slice::from_ref(&self.topic)).await?;
        let begins = by_partition(client.list_offsets(&source, |_, _| true, EARLIEST).await?);
        let high_watermarks = by_partition(client.list_offsets(&source, |_, _| true, LATEST).await?);
        let ends = by_partition(client.last_stable_offsets(&source).await?);
        require_leaders(&source, &ends)?;
        let settings = CopySettings::of(client, &self.topic).await?;
        let is_new = self.create(client, &source, &settings, true).await?;
        if is_new && map.last.as_ref().is_some_and(|mark| !mark.copy.is_empty()) {
            return Err(self.another(&path));
        }
        if !is_new && map.last.is_none() {
            return Err(Error::failed(
                format!("topic {} already exists, and there is no offset map from an earlier copy", self.to),
                "Choose another name, or resume the copy by passing its map with --offset-map.",
            ));
        }

        let mut mark = map.last.clone().unwrap_or(Checkpoint { write_ahead: true, ..Checkpoint::default() });
        for partition in ends.keys() {
            mark.source.entry(*partition).or_insert(begins.get(partition).copied().unwrap_or(0));
        }
        if self.only.dry_run {
            let mut records = offsets_between(&mark.source, &begins, &ends);
            let mut partitions = self.partitions_of(&source);
            if !is_new {
                self.verify_topics(client, &source, &mark, &path).await?;
                let copy_ends = committed_ends(client, &self.to).await?;
                partitions = i32::try_from(copy_ends.len()).unwrap_or(i32::MAX);
                records = records.saturating_sub(self.copied_since(client, &mark, &begins, &copy_ends).await?);
            }
            return Ok(Copied { topic: self.topic, to: self.to, dry_run: true, records, partitions, offset_map: path });
        }

        let tombstones = TombstoneWindow::begin(client, &self.topic, &mut mark).await?;
        if map.last.is_none() {
            // From here on, an interrupted run can recognize the topic as its copy.
            mark.until = ends.clone();
            map.mark(mark.clone())?;
        }
        self.create(client, &source, &settings, false).await?;
        mark.ids = Some(self.verify_topics(client, &source, &mark, &path).await?);
        let copy_ends = committed_ends(client, &self.to).await?;
        require_offsets(&self.topic, &mark.source, &high_watermarks)?;
        require_offsets(&self.to, &mark.copy, &copy_ends)?;
        if !is_new {
            settings.resume(client, &self.to).await?;
        }

        let producer = Producer::new(client, &self.to, Acks::All, self.compression.into()).await?;
        let partitions = producer.partitions();
        let progress = Progress::items(offsets_between(&mark.source, &begins, &ends), "records");
        let is_late = tombstones.as_ref().is_some_and(TombstoneWindow::is_late);
        let mut job = CopyJob { client, topic: &self.topic, to: &self.to, producer, map, mark, copied: 0, is_late };
        if self.resumes_by_count(client, &job.mark, &begins).await? {
            job.skip_counted(&copy_ends).await?;
        }
        job.complete_pending(&copy_ends).await?;
        // Other producers may have written to the copy.
        for (partition, end) in copy_ends {
            if job.mark.copy.get(&partition).copied().unwrap_or(0) < end {
                job.mark.copy.insert(partition, end);
            }
        }
        job.copy_until(ends.clone(), progress).await?;
        let records = job.copied;
        settings.complete(client, &self.to).await?;

        if let Some(tombstones) = tombstones {
            tombstones.end(&mut job.mark)?;
            job.map.mark(job.mark.clone())?;
        }

        let blocked = ends.iter().find(|(partition, end)| high_watermarks.get(partition) > Some(end));
        if let Some((partition, offset)) = blocked {
            cx.report_error(&Error::failed(
                format!("the copy stops at offset {offset} of partition {partition}, where an open transaction begins"),
                "Repeat the command once that transaction has ended; `millrace txn list --open` shows it.",
            ));
        }
        Ok(Copied { topic: self.topic, to: self.to, dry_run: false, records, partitions, offset_map: path })
    }
}

const FILLED: &[&str] = &["millrace topic create orders --partitions 2", "seq 20 | millrace produce orders"];

/// Fails if a partition has no leader, since its end is unknown and it cannot be read.
fn require_leaders(source: &MetadataResponse, ends: &BTreeMap<i32, i64>) -> Result<(), Error> {
    let mut partitions = source.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.partition_index);
    let Some(partition) = partitions.find(|partition| !ends.contains_key(partition)) else { return Ok(()) };
    Err(Error::failed(format!("partition {partition} is unavailable"), "Run `millrace doctor` to find the cause."))
}

/// Fails if a partition has lost records that the checkpoint covers.
fn require_offsets(topic: &str, checkpoint: &BTreeMap<i32, i64>, ends: &BTreeMap<i32, i64>) -> Result<(), Error> {
    let lost = checkpoint.iter().find(|(partition, offset)| ends.get(partition).is_some_and(|end| end < *offset));
    lost.map_or(Ok(()), |(partition, offset)| Err(shrunk(&(topic.to_owned(), *partition), *offset)))
}

/// The number of offsets from `from` to `until`, without those below the log start offsets.
fn offsets_between(from: &BTreeMap<i32, i64>, begins: &BTreeMap<i32, i64>, until: &BTreeMap<i32, i64>) -> u64 {
    let start = |partition: &i32| from.get(partition).max(begins.get(partition)).copied().unwrap_or(0);
    until.iter().map(|(partition, end)| u64::try_from(end - start(partition)).unwrap_or(0)).sum()
}

impl Copy {
    /// The partition count of a new copy.
    fn partitions_of(&self, source: &MetadataResponse) -> i32 {
        let before = source.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        self.partitions.unwrap_or_else(|| i32::try_from(before).unwrap_or(i32::MAX))
    }

    /// Creates the destination with the source's settings. Returns whether it is new.
    async fn create(
        &self,
        client: &Client,
        source: &MetadataResponse,
        settings: &CopySettings,
        dry_run: bool,
    ) -> Result<bool, Error> {
        let moves = match moving(client).await {
            Ok(moves) => moves,
            // Listing the moves needs a right on the cluster, which copying does not.
            Err(error) if error.exit() == Exit::NotPermitted || error.is_unsupported() => Vec::new(),
            Err(error) => return Err(error),
        };
        let replicas = placed(source, &moves).iter().map(|partition| partition.replicas.len()).max();
        let wanted = NewTopic {
            name: self.to.clone(),
            partitions: Some(self.partitions_of(source)),
            replication_factor: replicas.and_then(|replicas| i16::try_from(replicas).ok()),
            configs: settings.initial(),
        };

        let reported = client.create_topic(&wanted, dry_run).await?;
        if reported.error_code == ErrorCode::TopicAlreadyExists.code() {
            return Ok(false);
        }

        check(&format!("topic {}", self.to), reported.error_code, reported.error_message.as_deref())?;
        Ok(true)
    }

    /// The error for topics whose IDs differ from those in the offset map.
    fn another(&self, map: &Path) -> Error {
        Error::failed(
            format!("{} belongs to an earlier topic named {} or {}", map.display(), self.topic, self.to),
            "Delete the file to start over, or choose another with --offset-map.",
        )
    }

    /// Checks the destination's identity against the offset map, and its partition count. Returns both topic IDs.
    async fn verify_topics(
        &self,
        client: &Client,
        source: &MetadataResponse,
        mark: &Checkpoint,
        path: &Path,
    ) -> Result<(Uuid, Uuid), Error> {
        let copy = client.topics(std::slice::from_ref(&self.to)).await?;
        let has = copy.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        if let Some(wanted) = self.partitions.filter(|wanted| usize::try_from(*wanted) != Ok(has)) {
            let what = format!("topic {} already has {has} partition(s), not {wanted}", self.to);
            return Err(Error::failed(what, "Omit --partitions to resume, or copy to another name."));
        }

        let id = |of: &MetadataResponse| of.topics.first().map(|topic| topic.topic_id).unwrap_or_default();
        let ids = (id(source), id(&copy));
        if mark.ids.is_some_and(|known| known != ids) {
            return Err(self.another(path));
        }
        Ok(ids)
    }

    /// Estimates how many of the source's remaining records an interrupted run copied after its checkpoint.
    async fn copied_since(
        &self,
        client: &Client,
        mark: &Checkpoint,
        begins: &BTreeMap<i32, i64>,
        copy_ends: &BTreeMap<i32, i64>,
    ) -> Result<u64, Error> {
        if self.resumes_by_count(client, mark, begins).await? {
            let counted = offsets_between(&mark.copy, &BTreeMap::new(), copy_ends);
            return Ok(counted.min(offsets_between(&mark.source, begins, &mark.until)));
        }
        let Some(pending) = &mark.pending else { return Ok(0) };
        let batches = written_batches(client, &self.to, mark, copy_ends).await?;
        let written: u64 = batches.values().map(|offsets| offsets.end.abs_diff(offsets.start)).sum();
        Ok(written.min(offsets_between(&mark.source, begins, &pending.source)))
    }

    /// Whether an earlier release was interrupted, and the source still has all records after its checkpoint.
    async fn resumes_by_count(
        &self,
        client: &Client,
        mark: &Checkpoint,
        begins: &BTreeMap<i32, i64>,
    ) -> Result<bool, Error> {
        if mark.write_ahead || offsets_between(&mark.source, begins, &mark.until) == 0 {
            return Ok(false);
        }

        let policies = client.topic_config(std::slice::from_ref(&self.topic), "cleanup.policy").await?;
        let is_compacted = policies.values().any(|policy| policy.contains("compact"));
        let is_trimmed = mark.source.iter().any(|(partition, offset)| begins.get(partition) > Some(offset));
        if is_compacted || is_trimmed {
            eprintln!(
                "millrace: an earlier release began this copy, and the source is trimmed or compacted; records that \
                 it copied after its last checkpoint may be repeated"
            );
            return Ok(false);
        }
        Ok(true)
    }
}
