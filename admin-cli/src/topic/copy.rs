//! `millrace topic copy`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::admin::topics::NewTopic;
use millrace_client::consumer::{FetchRange, PartitionReader};
use millrace_client::producer::{Acks, Producer, partition_for_key};
use millrace_client::{Client, IsolationLevel, Offsets, Record, TopicPartition, estimated_size};
use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::MetadataResponse;
use serde::Serialize;
use uuid::Uuid;

use super::copy_ends::committed_ends;
use super::copy_settings::CopySettings;
use super::offset_map::{Checkpoint, OffsetMap};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Page, Progress, Render};
use crate::records::Codec;
use crate::terminal::DryRun;

/// Bytes per write, chosen so that a batch fits the default message size limit.
const MAX_WRITE_BYTES: usize = 900_000;
/// The maximum buffered records per partition before reading pauses.
const MAX_BUFFERED_RECORDS: usize = 20_000;
/// The interval between checkpoints in the offset map.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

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
        let (copied, has, tells) = match self.dry_run {
            true => ("would be copied", "would have", "would tell"),
            false => ("copied", "has", "tells"),
        };
        page.line(format_args!(
            "{records} record(s) of {topic} {copied} to {to}, which {has} {partitions} partition(s)"
        ));
        page.line(format_args!("{} {tells} which offset is which", self.offset_map.display()));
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
        let path = self.offset_map.clone().unwrap_or_else(|| format!("{}-{}.offsets", self.topic, self.to).into());
        let mut map = OffsetMap::open(&path)?;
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
        if self.only.dry_run {
            let mark = map.last.unwrap_or_default();
            if !is_new {
                self.verify_topics(client, &source, &mark, &path).await?;
            }
            let (partitions, written) = match is_new {
                true => (self.partitions_of(&source), BTreeMap::new()),
                false => self.written(client, &mark).await?,
            };
            let interrupted = self.rest(&mark, &begins, &mark.until).1;
            let left = self.rest(&mark, &begins, &ends).1 - written.values().sum::<i64>().min(interrupted);
            let records = u64::try_from(left).unwrap_or(0);
            return Ok(Copied { topic: self.topic, to: self.to, dry_run: true, records, partitions, offset_map: path });
        }
        let begun = match &map.last {
            Some(mark) => mark.until.clone(),
            None => {
                // From here on, an interrupted run can recognize the topic as its copy.
                map.mark(Checkpoint { source: begins.clone(), until: ends.clone(), ..Checkpoint::default() })?;
                ends.clone()
            }
        };
        self.create(client, &source, &settings, false).await?;
        let mark = map.last.clone().unwrap_or_default();
        let ids = Some(self.verify_topics(client, &source, &mark, &path).await?);
        if mark.ids != ids {
            map.mark(Checkpoint { ids, ..mark })?;
        }
        if !is_new {
            settings.resume(client, &self.to).await?;
        }
        let mut producer = Producer::new(client, &self.to, Acks::All, self.compression.into()).await?;
        let mut records = 0;
        // Finish an interrupted run with its original end offsets. Only the same merge order identifies the copied
        // records.
        let blocked =
            ends.iter().find(|(partition, end)| high_watermarks.get(partition) > Some(end)).map(|(p, end)| (*p, *end));
        for until in [begun, ends] {
            let Some(mut work) = self.work(client, &mut map, &begins, until).await? else { continue };
            records += work.execute(&mut producer, &mut map).await?;
        }
        settings.complete(client, &self.to).await?;
        let partitions = producer.partitions();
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

fn by_partition(offsets: Offsets) -> BTreeMap<i32, i64> {
    offsets.into_iter().map(|((_, partition), offset)| (partition, offset)).collect()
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
        let partitions = source.topics.iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions.map(|partition| partition.replica_nodes.len()).max();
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

    /// The source ranges between the checkpoint and these offsets, and their total length.
    fn rest(
        &self,
        mark: &Checkpoint,
        begins: &BTreeMap<i32, i64>,
        until: &BTreeMap<i32, i64>,
    ) -> (Vec<FetchRange>, i64) {
        let (mut wanted, mut total) = (Vec::new(), 0);
        for (partition, to) in until {
            let begin = begins.get(partition).copied().unwrap_or(0);
            let from = mark.source.get(partition).copied().unwrap_or(begin).max(begin);
            wanted.push(FetchRange { partition: (self.topic.clone(), *partition), from, to: Some(*to) });
            total += (to - from).max(0);
        }
        (wanted, total)
    }

    /// The destination's partition count, and the records each partition received after the checkpoint.
    async fn written(&self, client: &Client, mark: &Checkpoint) -> Result<(i32, BTreeMap<i32, i64>), Error> {
        let since = |(to, end)| (to, end - mark.copy.get(&to).copied().unwrap_or(0));
        let ends = by_partition(committed_ends(client, &self.to).await?);
        Ok((i32::try_from(ends.len()).unwrap_or(i32::MAX), ends.into_iter().map(since).collect()))
    }

    /// The remaining work up to these offsets, if any.
    async fn work(
        &self,
        client: &Client,
        map: &mut OffsetMap,
        begins: &BTreeMap<i32, i64>,
        until: BTreeMap<i32, i64>,
    ) -> Result<Option<CopyJob>, Error> {
        let mut mark = map.last.clone().unwrap_or_default();
        let (wanted, total) = self.rest(&mark, begins, &until);
        if total == 0 {
            return Ok(None);
        }
        let (partitions, mut written) = self.written(client, &mark).await?;
        if mark.until != until {
            // The previous run is complete, so the records after its checkpoint are another producer's.
            for (partition, records) in std::mem::take(&mut written) {
                *mark.copy.entry(partition).or_default() += records.max(0);
            }
            mark.until = until;
            map.mark(mark.clone())?;
        }
        Ok(Some(CopyJob {
            same: i32::try_from(wanted.len()) == Ok(partitions),
            queues: wanted.iter().map(|part| (part.partition.clone(), VecDeque::new())).collect(),
            reader: PartitionReader::new(client, wanted, IsolationLevel::ReadCommitted),
            progress: Progress::items(u64::try_from(total).unwrap_or(0), "records"),
            written,
            mark,
        }))
    }
}

/// A copy in progress. Merging partitions by their next timestamp is deterministic, which identifies the records copied
/// between the last checkpoint and an interruption.
struct CopyJob {
    reader: PartitionReader,
    /// Whether the partition counts are equal.
    same: bool,
    queues: BTreeMap<TopicPartition, VecDeque<Record>>,
    mark: Checkpoint,
    /// Records copied after the checkpoint, by destination partition.
    written: BTreeMap<i32, i64>,
    progress: Progress,
}

impl CopyJob {
    async fn execute(&mut self, producer: &mut Producer, map: &mut OffsetMap) -> Result<u64, Error> {
        let (mut copied, mut passed, mut marked) = (0, 0, Instant::now());
        loop {
            while self.must_read() {
                let full = self
                    .queues
                    .iter()
                    .filter(|(_, queue)| queue.len() > MAX_BUFFERED_RECORDS)
                    .map(|(key, _)| key.clone());
                self.reader.set_paused(full.collect::<BTreeSet<_>>());
                let Some(portions) = self.reader.poll().await? else { break };
                for portion in portions {
                    self.queues.entry(portion.partition).or_default().extend(portion.records);
                }
            }
            let (chunk, count) = self.merge(producer.partitions());
            if count == 0 {
                break;
            }
            producer.send(&chunk).await?;
            copied += chunk.values().map(|records| records.len() as u64).sum::<u64>();
            passed += count;
            self.progress.at(passed);
            if marked.elapsed() > CHECKPOINT_INTERVAL {
                map.mark(self.mark.clone())?;
                marked = Instant::now();
            }
        }
        map.mark(self.mark.clone())?;
        Ok(copied)
    }

    /// Whether some partition's next record has not been fetched yet.
    fn must_read(&self) -> bool {
        self.queues.iter().any(|(key, queue)| queue.is_empty() && self.reader.has_more(key))
    }

    /// Takes records in timestamp order while every partition's next record is known and they fit one write. Returns
    /// those to write to the destination's `partitions`, and the number taken.
    fn merge(&mut self, partitions: i32) -> (BTreeMap<i32, Vec<Record>>, u64) {
        let (mut chunk, mut size, mut count) = (BTreeMap::<i32, Vec<Record>>::new(), 0, 0);
        while !self.must_read() {
            let heads = self.queues.iter().filter_map(|(key, queue)| Some((queue.front()?.timestamp, key)));
            let Some(key) = heads.min().map(|(_, key)| key.clone()) else { break };
            let Some(queue) = self.queues.get_mut(&key) else { break };
            let Some(record) =
                queue.pop_front_if(|record| size == 0 || size + estimated_size(record) <= MAX_WRITE_BYTES)
            else {
                break;
            };
            let to = match &record.key {
                Some(of) if !self.same => partition_for_key(of, partitions),
                _ => key.1 % partitions.max(1),
            };
            self.mark.source.insert(key.1, record.offset + 1);
            *self.mark.copy.entry(to).or_default() += 1;
            count += 1;
            let written = self.written.entry(to).or_default();
            if *written > 0 {
                *written -= 1;
                continue;
            }
            size += estimated_size(&record);
            chunk.entry(to).or_default().push(record);
        }
        (chunk, count)
    }
}
