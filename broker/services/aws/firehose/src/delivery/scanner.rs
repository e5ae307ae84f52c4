//! Follows the source and decides when buffers are due. It measures records and drops them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use millrace_delivery::failure::{Code, Failure};
use millrace_delivery::key_order::{KeyOrder, Ordered};
use millrace_delivery::topic::{Topic, expired};
use millrace_frontend::cluster::ClusterError;
use millrace_kinesis::ShardId;

use super::buffering::{Cutter, Limits};
use super::source::{read_from, source_of, unpack};
use crate::config::pipeline::Pipeline;
use crate::documents::{Buffer, DeliveryStream, SourceKind};
use crate::record::now_ms;
use crate::service::Firehose;

/// A backlog is delivered in plans of several buffers, because each plan costs two writes to the metadata log.
const MAX_PLAN_BUFFERS: usize = 16;
/// Further buffers wait for the next plan. This bounds the work that a failover repeats.
const MAX_PLAN_WEIGHT: usize = 128 * 1024 * 1024;
/// Bounds the metadata writes of a delivery stream whose interval is 0.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
const MIN_POLL: Duration = Duration::from_millis(100);
const MAX_POLL: Duration = Duration::from_secs(1);
/// Shorter read failures are leader elections, and are not reported.
const GRACE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Scanner {
    /// The first offset of each partition that is in no buffer.
    positions: BTreeMap<i32, i64>,
    pub ends: BTreeMap<i32, i64>,
    order: KeyOrder,
    /// The shard that was last read from each partition.
    shards: BTreeMap<i32, ShardId>,
    /// The partitions that wait for a parent shard.
    waiting: BTreeSet<i32>,
    cutter: Cutter,
    /// When the open buffer got its first offset.
    opened: Option<Instant>,
    /// The partitions that may have more records, so that each gets its turn during a backlog.
    queue: VecDeque<i32>,
    failing_since: BTreeMap<i32, Instant>,
}

impl Scanner {
    pub fn new(positions: BTreeMap<i32, i64>) -> Scanner {
        Scanner { positions, ..Scanner::default() }
    }

    /// Reads until there is enough for a plan or nothing more. A partition that fails does not stop the others.
    pub async fn scan(&mut self, firehose: &Firehose, stream: &DeliveryStream, limits: Limits) -> Result<(), Failure> {
        let topic = source_of(&firehose.scans, stream)?;
        let queued: BTreeSet<i32> = self.queue.iter().copied().collect();
        self.queue.extend(topic.partitions().filter(|partition| !queued.contains(partition)));

        let mut result = Ok(());
        while self.plan_length() == self.cutter.full.len()
            && let Some(partition) = self.queue.pop_front()
        {
            match self.read(&topic, stream, partition, limits).await {
                Ok(()) => _ = self.failing_since.remove(&partition),
                Err(ClusterError::OutOfRange) => result = self.reset(&topic, partition).await,
                Err(_) if self.failing_since.entry(partition).or_insert_with(Instant::now).elapsed() < GRACE => {}
                Err(error) => result = Err(Failure::new(Code::SourceUnavailable, error)),
            }
        }

        result
    }

    /// Continues a backlog. It leaves a partition that fails to [`Scanner::scan`], which reports that.
    pub async fn scan_ahead(&mut self, firehose: &Firehose, stream: &DeliveryStream, limits: Limits) {
        let Ok(topic) = source_of(&firehose.scans, stream) else { return };
        while self.plan_length() == self.cutter.full.len()
            && let Some(partition) = self.queue.pop_front()
        {
            if self.read(&topic, stream, partition, limits).await.is_err() {
                return self.queue.push_front(partition);
            }
        }
    }

    async fn read(
        &mut self,
        topic: &Topic,
        stream: &DeliveryStream,
        partition: i32,
        limits: Limits,
    ) -> Result<(), ClusterError> {
        let from = self.scanned_to(partition);
        let Some(Ordered { fetched, shard, shard_end }) =
            self.order.read(topic, partition, read_from(from), |partition| self.scanned_to(partition)).await?
        else {
            self.waiting.insert(partition);
            return Ok(());
        };

        self.waiting.remove(&partition);
        if let Some((_, shard)) = shard
            && self.shards.insert(partition, shard) != Some(shard)
        {
            self.cutter.fix_order();
        }

        let mut position = from;
        let mut records = Vec::new();
        let full = self.cutter.full.len();
        for stored in fetched.records {
            let next = stored.offset + 1;
            records.clear();
            unpack(stream, partition, stored, &mut records);
            self.cutter.add(partition, std::mem::replace(&mut position, next)..next, &records, limits);
        }

        self.cutter.add(partition, position..fetched.next_offset, [], limits);
        let opened = self.opened.filter(|_| self.cutter.full.len() == full).unwrap_or_else(Instant::now);
        self.opened = Some(opened).filter(|_| !self.cutter.open.ranges.is_empty());
        self.positions.insert(partition, fetched.next_offset);
        self.ends.insert(partition, fetched.end_offset);
        if from < fetched.next_offset && fetched.next_offset < fetched.end_offset {
            self.queue.push_back(partition);
        }
        if shard_end == Some(fetched.next_offset) {
            let queued: BTreeSet<i32> = self.queue.iter().copied().collect();
            self.queue.extend(std::mem::take(&mut self.waiting).difference(&queued));
        }
        Ok(())
    }

    fn scanned_to(&self, partition: i32) -> i64 {
        self.positions.get(&partition).copied().unwrap_or_default()
    }

    /// Continues at the nearest offset that exists, after retention or an unclean election removed the position.
    async fn reset(&mut self, topic: &Topic, partition: i32) -> Result<(), Failure> {
        let position = self.positions.entry(partition).or_default();
        let nearest = topic.nearest(partition, *position).await?;
        Err(expired(partition, std::mem::replace(position, nearest)))
    }

    /// How many of the full buffers fit in a plan.
    fn plan_length(&self) -> usize {
        let mut weight = 0;
        let mut length = 0;
        for buffer in self.cutter.full.iter().take(MAX_PLAN_BUFFERS) {
            if weight >= MAX_PLAN_WEIGHT {
                break;
            }
            weight += buffer.weight;
            length += 1;
        }
        length
    }

    /// The buffers that are due, or else how long to wait before the next scan.
    pub fn take(&mut self, stream: &DeliveryStream, pipeline: &Pipeline) -> Result<Vec<Buffer>, Duration> {
        let interval = pipeline.buffer_interval.max(MIN_INTERVAL);
        // Arrival times survive a failover, but Kafka producers choose their own.
        let arrival = self.cutter.open.oldest.filter(|_| !matches!(stream.source.kind, SourceKind::Kafka(_)));
        let since_arrival = arrival.and_then(|arrival| u64::try_from(now_ms().saturating_sub(arrival)).ok());
        let age = self.opened.map(|opened| opened.elapsed()).max(since_arrival.map(Duration::from_millis));
        if self.queue.is_empty() && age.is_some_and(|age| age >= interval) {
            self.cutter.close();
            self.opened = None;
        }
        match self.plan_length() {
            0 => Err((interval / 4).clamp(MIN_POLL, MAX_POLL).min(interval.saturating_sub(age.unwrap_or_default()))),
            length => Ok(self.cutter.full.drain(..length).collect()),
        }
    }

    /// The arrival time of the oldest record in a buffer.
    pub fn oldest(&self) -> Option<i64> {
        self.cutter.full.iter().chain([&self.cutter.open]).filter_map(|buffer| buffer.oldest).min()
    }
}
