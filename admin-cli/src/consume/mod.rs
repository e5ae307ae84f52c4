//! `millrace consume`.

mod decoding;
mod group_offsets;
mod printer;
mod topic_changes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use futures::StreamExt;
use millrace_client::admin::offsets::LATEST;
use millrace_client::consumer::{FetchRange, GroupMember, PartitionReader, PartitionRecords};
use millrace_client::position::{self, Positions};
use millrace_client::{Client, Event, IsolationLevel, Offsets, TopicPartition, name_of};
use millrace_wire::messages::MetadataResponse;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Progress, Silent, is_redirected_to_file, unread};
use crate::records::{AutoCreate, Bounds, Position, between};
use crate::terminal::Stop;
use crate::text::some;
use decoding::DecodeOptions;
use group_offsets::GroupOffsets;
pub use printer::PrintOptions;
use printer::Printer;
use topic_changes::added_partitions;

/// The heartbeat and commit interval.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

type Epochs = BTreeMap<TopicPartition, Option<i32>>;

/// Print records from topics.
///
/// By default, the command prints each partition from beginning to end and exits; --follow waits for new records. A
/// position is begin, end, an offset, an age such as 90s, 10m, 2h or 3d, or a time such as 2026-01-31T08:00:00Z.
///
/// With --group, it joins the consumer group, reads its assigned partitions from the committed offsets, and commits
/// what it prints.
#[derive(Debug, Args)]
pub struct Consume {
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
    #[command(flatten)]
    show: PrintOptions,
    #[command(flatten)]
    formats: DecodeOptions,
    /// Start position; with --group, used only where no offset is committed
    #[arg(long, value_name = "PLACE", default_value = "begin")]
    from: Position,
    /// End position (exclusive)
    #[arg(long, value_name = "PLACE", conflicts_with_all = ["follow", "group"])]
    to: Option<Position>,
    /// Start this many offsets before the end of each partition
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["from", "group"], value_parser = clap::value_parser!(i64).range(1..))]
    last: Option<i64>,
    /// Exit after this many records
    #[arg(long, short = 'n', value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Wait for new records
    #[arg(long, short = 'F')]
    follow: bool,
    /// With --follow, exit after this long without a record
    #[arg(long, value_name = "SECONDS", requires = "follow", value_parser = seconds)]
    idle: Option<Duration>,
    /// Read these partitions only
    #[arg(long, short, value_delimiter = ',', conflicts_with = "group")]
    partitions: Vec<i32>,
    /// Join this consumer group
    #[arg(long, short)]
    group: Option<String>,
    /// Include records of open and aborted transactions
    #[arg(long)]
    uncommitted: bool,
    /// Print the group's next records without joining it or committing offsets
    #[arg(long, requires = "group")]
    dry_run: bool,
    #[command(flatten)]
    missing: AutoCreate,
}

impl Subcommand for Consume {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("millrace consume orders").given(FILLED),
        example("millrace consume orders --last 10 --keys --timestamps").given(FILLED),
        example("millrace consume orders --from 2h -f json | head -1").given(FILLED),
        example("millrace consume orders --group billing --count 1").given(FILLED),
        example("millrace consume orders --group billing --count 1 --dry-run").given(FILLED),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        let mut printer = self.show.clone().printer(cx.format(), self.count)?;
        printer.decoding = self.formats.decoding(cx.access())?;
        self.missing.request(cx, &self.topics).await?;
        match self.group.clone() {
            Some(group) if !self.dry_run => {
                let stop = cx.stop()?;
                let client = cx.cluster().await?;
                let topics = client.topics(&self.topics).await?.topics;
                let counts = topics.iter().map(|topic| (name_of(topic).to_owned(), topic.partitions.len() as i32));
                let initial_partitions = counts.collect();
                GroupConsumer { subcommand: self, group, stop, printer, initial_partitions }.read(client).await?;
            }
            _ => self.read(cx.cluster().await?, &mut printer).await?,
        }
        Ok(Silent)
    }
}

const FILLED: &[&str] = &["millrace topic create orders --partitions 2", "seq 20 | millrace produce orders"];

impl Consume {
    fn view(&self) -> IsolationLevel {
        if self.uncommitted { IsolationLevel::ReadUncommitted } else { IsolationLevel::ReadCommitted }
    }

    /// The offsets of `--from`. The end is before the open transactions, whose records may still be committed.
    async fn starts(&self, client: &Client, metadata: &MetadataResponse, bounds: &Bounds) -> Result<Offsets, Error> {
        if self.from != Position::End {
            return bounds.find(client, metadata, self.from).await;
        }

        let wanted = |topic: &str, partition| bounds.0.contains_key(&(topic.to_owned(), partition));
        Ok(client.list_all_offsets_as(metadata, wanted, LATEST, self.view()).await?)
    }

    /// The end offsets when not following.
    async fn ends(&self, client: &Client, metadata: &MetadataResponse, bounds: &Bounds) -> Result<Offsets, Error> {
        if self.follow {
            Ok(Offsets::new())
        } else {
            bounds.find(client, metadata, self.to.unwrap_or(Position::End)).await
        }
    }

    /// Replaces `starts` with the committed offsets where those exist. Returns their leader epochs.
    fn resume(
        &self,
        client: &Client,
        starts: &mut Offsets,
        bounds: &Bounds,
        committed: impl Fn(&TopicPartition) -> Option<position::Position>,
    ) -> Epochs {
        let mut epochs = Epochs::new();

        for (partition, start) in starts {
            let Some(position) = committed(partition).filter(|position| position.offset >= 0) else { continue };
            let (begin, end) = bounds.0[partition];

            // A following reader learns from its fetch that an offset is beyond the end.
            if position.offset <= end || self.follow {
                *start = position.offset;
                epochs.insert(partition.clone(), position.epoch);
            } else {
                let reset = Event::OffsetReset { partition: partition.clone(), from: position.offset, to: begin };
                (client.config().on_event)(reset);
                *start = begin;
            }
        }
        epochs
    }

    fn reader(&self, client: &Client, ranges: Vec<FetchRange>, epochs: Epochs) -> PartitionReader {
        let mut reader = PartitionReader::new(client, ranges, self.view());
        for (partition, epoch) in epochs {
            reader.set_epoch(&partition, epoch);
        }
        reader
    }

    async fn read(&self, client: &Client, printer: &mut Printer) -> Result<(), Error> {
        let metadata = client.topics(&self.topics).await?;
        for wanted in &self.partitions {
            for topic in &metadata.topics {
                if !topic.partitions.iter().any(|partition| partition.partition_index == *wanted) {
                    let what = format!("topic {} has no partition {wanted}", name_of(topic));
                    return Err(Error::failed(what, "Run `millrace topic describe` to see the partitions."));
                }
            }
        }

        let wanted = |_: &str, partition| self.partitions.is_empty() || self.partitions.contains(&partition);
        let bounds = Bounds::of(client, &metadata, wanted).await?;
        let mut from = match self.last {
            Some(count) => bounds.last(count),
            None => self.starts(client, &metadata, &bounds).await?,
        };
        let committed = match &self.group {
            Some(group) => client.committed_positions(&client.coordinator(group).await?, group).await?,
            None => Positions::new(),
        };
        let epochs = self.resume(client, &mut from, &bounds, |partition| committed.get(partition).copied());

        let ends = self.ends(client, &metadata, &bounds).await?;
        let mut reader = self.reader(client, between(&from, &ends), epochs);
        let all = ends.iter().map(|(key, end)| end - from.get(key).unwrap_or(end)).sum::<i64>();
        let bar = || Progress::items(u64::try_from(all).unwrap_or(0), "offsets");
        let mut progress = (!self.follow && is_redirected_to_file()).then(bar);
        let mut passed = 0;
        let mut idle = IdleTimer::new(self.idle, &reader);
        let mut unread = pin!(unread());
        let mut added = pin!(added_partitions(client, metadata));

        loop {
            let portions = tokio::select! {
                () = &mut unread => None,
                () = idle.expired() => None,
                Some(starts) = added.next(), if self.follow && self.partitions.is_empty() => {
                    reader.add(between(&starts, &Offsets::new()));
                    continue;
                }
                portions = reader.poll() => portions?,
            };
            let Some(portions) = portions else {
                report_blocked(&reader);
                return Ok(());
            };

            let mut portions = VecDeque::from(portions);
            while let Some(mut portion) = portions.pop_front() {
                let decoded = printer.decode(&mut portion, &mut portions).await;
                if printer.print(&portion)?.is_some() {
                    return Ok(());
                }
                decoded?;

                // Time blocked on a slow reader does not count as idle.
                idle.record(&portion);
                let before = from.insert(portion.partition, portion.next_offset).unwrap_or(portion.next_offset);
                passed += u64::try_from(portion.next_offset - before).unwrap_or(0);
            }

            for progress in progress.iter_mut() {
                progress.at(passed);
            }
        }
    }
}

/// Says where an open transaction ended the output early.
fn report_blocked(reader: &PartitionReader) {
    let blocked = reader.blocked().iter().map(|((topic, index), offset)| format!("{topic}-{index} at offset {offset}"));
    let blocked = some(blocked);
    if !blocked.is_empty() {
        eprintln!("millrace: the output stops where an open transaction begins: {blocked}");
        eprintln!("  `millrace txn list --open` names its producer, and --uncommitted prints the later records.");
    }
}

/// Tracks the time since the last record.
struct IdleTimer {
    limit: Option<Duration>,
    since: Instant,
    has_backlog: watch::Receiver<bool>,
}

impl IdleTimer {
    fn new(limit: Option<Duration>, reader: &PartitionReader) -> IdleTimer {
        IdleTimer { limit, since: Instant::now(), has_backlog: reader.has_backlog() }
    }

    fn record(&mut self, portion: &PartitionRecords) {
        if !portion.records.is_empty() {
            self.since = Instant::now();
        }
    }

    /// Does not resolve while records are on their way, as from a slow bucket.
    async fn expired(&mut self) {
        let Some(limit) = self.limit else { return std::future::pending().await };
        tokio::time::sleep_until(self.since + limit).await;
        // An error means that the reader is gone.
        let _ = self.has_backlog.wait_for(|has_backlog| !has_backlog).await;
    }
}

/// Parses `--idle`, which may be fractional.
fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse::<f64>().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or_else(|| format!("{text} is not a number of seconds"))
}

/// Consumes as a group member.
struct GroupConsumer {
    subcommand: Consume,
    group: String,
    stop: Stop,
    printer: Printer,
    /// Their number by topic. All records of a later partition are newer than the start.
    initial_partitions: BTreeMap<String, i32>,
}

/// Why consuming stopped.
enum StopReason {
    /// The group is rebalancing.
    Rebalance,
    Done,
    Stopped,
}

impl GroupConsumer {
    async fn read(mut self, client: &Client) -> Result<(), Error> {
        let joining = GroupMember::join(client, &self.group, &self.subcommand.topics);
        let (mut member, mut partitions) = tokio::select! {
            () = self.stop.asked() => return Err(Error::Interrupted),
            joined = joining => joined?,
        };

        let mut offsets = GroupOffsets::default();

        loop {
            let halt = self.share(client, &mut member, &partitions, &mut offsets).await;
            let mut committed = offsets.commit(&mut member).await;
            if matches!(halt, Ok(StopReason::Rebalance)) {
                partitions = self.rejoin(&mut member).await?;
                continue;
            }

            if matches!((&halt, &committed), (Ok(StopReason::Done), Ok(false))) {
                partitions = self.rejoin(&mut member).await?;
                let has_all = offsets.refresh(&member, &partitions).await?;
                committed = offsets.commit(&mut member).await.map(|is_committed| is_committed && has_all);
            }

            // Always leave, so that the other members need not wait for a session timeout.
            let left = member.leave().await;
            let halt = halt?;
            if !committed? {
                let what = format!("group {} rebalanced before the last offsets were committed", self.group);
                return Err(Error::failed(what, "The next consumer will receive those records again."));
            }

            left?;
            return if let StopReason::Stopped = halt { Err(Error::Interrupted) } else { Ok(()) };
        }
    }

    async fn rejoin(&mut self, member: &mut GroupMember) -> Result<BTreeSet<TopicPartition>, Error> {
        tokio::select! {
            () = self.stop.asked() => Err(Error::Interrupted),
            joined = member.rejoin() => Ok(joined?),
        }
    }

    /// Where each partition of `bounds` continues.
    async fn positions(
        &self,
        client: &Client,
        metadata: &MetadataResponse,
        bounds: &Bounds,
        offsets: &mut GroupOffsets,
    ) -> Result<(Offsets, Epochs), Error> {
        let mut starts = self.subcommand.starts(client, metadata, bounds).await?;

        // After a rebalance, the end or an age would be a later offset.
        for (partition, start) in starts.iter().filter(|_| self.subcommand.from != Position::Begin) {
            if offsets.get(partition).is_none() {
                let is_added = partition.1 >= self.initial_partitions[&partition.0];
                let offset = if is_added { bounds.0[partition].0 } else { *start };
                offsets.set(partition.clone(), position::Position { offset, epoch: None });
            }
        }

        let epochs = self.subcommand.resume(client, &mut starts, bounds, |partition| offsets.get(partition));
        Ok((starts, epochs))
    }

    /// Prints the assigned partitions until consuming stops.
    async fn share(
        &mut self,
        client: &Client,
        member: &mut GroupMember,
        partitions: &BTreeSet<TopicPartition>,
        offsets: &mut GroupOffsets,
    ) -> Result<StopReason, Error> {
        offsets.refresh(member, partitions).await?;
        let metadata = client.topics(&self.subcommand.topics).await?;
        let mine = |topic: &str, partition| partitions.contains(&(topic.to_owned(), partition));
        let bounds = Bounds::of(client, &metadata, mine).await?;
        let (from, epochs) = self.positions(client, &metadata, &bounds, offsets).await?;

        let ends = self.subcommand.ends(client, &metadata, &bounds).await?;
        let mut reader = self.subcommand.reader(client, between(&from, &ends), epochs);
        let mut beat = tokio::time::interval(HEARTBEAT_INTERVAL);
        let mut idle = IdleTimer::new(self.subcommand.idle, &reader);
        let mut unread = pin!(unread());
        let mut added = pin!(added_partitions(client, metadata));

        loop {
            tokio::select! {
                biased;
                () = self.stop.asked() => return Ok(StopReason::Stopped),
                () = &mut unread => return Ok(StopReason::Done),
                () = idle.expired() => return Ok(StopReason::Done),
                _ = beat.tick() => {
                    let stays = offsets.commit(member).await? && member.heartbeat().await?;
                    if !stays {
                        return Ok(StopReason::Rebalance);
                    }
                }
                // The join of the group's leader starts a rebalance.
                Some(_) = added.next(), if self.subcommand.follow => return Ok(StopReason::Rebalance),
                // A member without partitions waits for another member to leave.
                portions = reader.poll(), if !(self.subcommand.follow && partitions.is_empty()) => {
                    let Some(portions) = portions? else {
                        report_blocked(&reader);
                        return Ok(StopReason::Done);
                    };
                    let mut portions = VecDeque::from(portions);
                    while let Some(mut portion) = portions.pop_front() {
                        let decoded = self.printer.decode(&mut portion, &mut portions).await;
                        let end = self.printer.print(&portion)?;
                        idle.record(&portion);
                        let position = reader.position(&portion.partition, end.unwrap_or(portion.next_offset));
                        offsets.set(portion.partition, position);
                        if end.is_some() {
                            return Ok(StopReason::Done);
                        }
                        decoded?;
                    }
                }
            }
        }
    }
}
