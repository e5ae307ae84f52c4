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
use millrace_client::consumer::{GroupMember, PartitionReader, PartitionRecords};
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
        if let Some(group) = &self.group {
            let coordinator = client.coordinator(group).await?;
            resume_from_committed(&mut from, &client.committed_offsets(&coordinator, group).await?);
        }

        let ends = self.ends(client, &metadata, &bounds).await?;
        let mut reader = PartitionReader::new(client, between(&from, &ends), self.view());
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

/// Starts from the group's committed offsets where they exist.
fn resume_from_committed(from: &mut Offsets, committed: &Offsets) {
    for (key, offset) in from.iter_mut() {
        *offset = committed.get(key).copied().unwrap_or(*offset);
    }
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
    ) -> Result<Offsets, Error> {
        let mut starts = self.subcommand.starts(client, metadata, bounds).await?;

        for (partition, start) in &mut starts {
            let (begin, end) = bounds.0[partition];
            match offsets.get(partition) {
                // A following reader learns from its fetch that an offset is beyond the end.
                Some(offset) if offset <= end || self.subcommand.follow => *start = offset,
                Some(from) => {
                    (client.config().on_event)(Event::OffsetReset { partition: partition.clone(), from, to: begin });
                    *start = begin;
                }
                None if self.subcommand.from == Position::Begin => {}
                // After a rebalance, the end or an age would be a later offset.
                None => {
                    if partition.1 >= self.initial_partitions[&partition.0] {
                        *start = begin;
                    }
                    offsets.set(partition.clone(), *start);
                }
            }
        }
        Ok(starts)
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
        let from = self.positions(client, &metadata, &bounds, offsets).await?;

        let ends = self.subcommand.ends(client, &metadata, &bounds).await?;
        let mut reader = PartitionReader::new(client, between(&from, &ends), self.subcommand.view());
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
                        offsets.set(portion.partition, end.unwrap_or(portion.next_offset));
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
