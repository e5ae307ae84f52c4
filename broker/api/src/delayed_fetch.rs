//! Reads the partitions of one fetch within its byte limits, and waits until `min_bytes` are available
//! (`ReplicaManager.fetchMessages`, `DelayedFetch`).

use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_core::fetch_sessions::{IdlePartition, PartitionRequest};
use millrace_metadata::error::ErrorCode;
use millrace_net::ResponseMemory;
use millrace_replica::{
    ChangeFeed, CompletedTxn, DeferredBatches, DelayedFetch, FetchData, FetchSpec, Isolation, Partition, ReadError,
    Reader, Subscriber,
};
use millrace_wire::{Deferred, DeferredBytes};
use tokio::time::Instant;

use crate::error_codes;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum record bytes in the response.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it exceeds the limits.
    pub at_least_one: bool,
    /// Maximum record bytes from throttled partitions. One batch is returned even if it is larger.
    pub throttled_bytes: usize,
    /// The fetch waits while fewer bytes are available.
    pub min_bytes: usize,
    pub max_wait: Duration,
    /// A fetch without records waits at least this long for those that are being loaded from the bucket.
    pub remote_wait: Duration,
    pub isolation: Isolation,
    pub requester: Requester,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requester {
    /// A consumer that reads only from leaders.
    Consumer,
    /// A consumer that can also fetch from followers (KIP-392).
    ConsumerAnywhere,
    /// A follower.
    Replica {
        id: i32,
        /// The follower's broker epoch, or -1 if the request has none.
        broker_epoch: i64,
        /// Monotonic time in ms.
        now_ms: i64,
    },
}

impl Requester {
    fn reader<'a>(self, params: &PartitionRequest, subscriber: Option<Subscriber<'a>>) -> Reader<'a> {
        match self {
            Requester::Consumer => Reader::Consumer,
            Requester::ConsumerAnywhere => Reader::ConsumerAnywhere,
            Requester::Replica { id, broker_epoch, now_ms } => {
                Reader::Replica { id, broker_epoch, log_start: params.log_start, now_ms, subscriber }
            }
        }
    }
}

/// A partition to read, or the error to return for it.
#[derive(Debug)]
pub struct PartitionRead {
    partition: Result<Arc<Partition>, ErrorCode>,
    params: PartitionRequest,
    /// Whether the replica lookup was attempted. Only then does Kafka return a null list of aborted transactions.
    looked_up: bool,
    /// Whether to return no records because the follower is throttled.
    paused: bool,
    /// Whether the records count against [`Limits::throttled_bytes`].
    throttled: bool,
    /// Whether records may be read while the response is sent.
    may_defer: bool,
    /// The preferred read replica (KIP-392).
    preferred_replica: Option<i32>,
    /// The follower's change feed, and the partition's slot in it.
    feed: Option<(Arc<ChangeFeed>, u32)>,
}

impl PartitionRead {
    /// A local partition.
    pub fn new(partition: Arc<Partition>, params: PartitionRequest) -> Self {
        Self { partition: Ok(partition), ..Self::failed(ErrorCode::None, params) }
    }

    /// Subscribes the feed to later changes of the partition.
    #[must_use]
    pub fn with_feed(self, feed: Option<(Arc<ChangeFeed>, u32)>) -> Self {
        Self { feed, ..self }
    }

    /// If set, returns only the log's offsets and no records.
    #[must_use]
    pub fn paused(self, paused: bool) -> Self {
        Self { paused, ..self }
    }

    /// If set, counts the records as throttled.
    #[must_use]
    pub fn throttled(self, throttled: bool) -> Self {
        Self { throttled, ..self }
    }

    /// If set, a large read returns [`ReadResult::deferred`] instead of batches.
    #[must_use]
    pub(crate) fn may_defer(self, may_defer: bool) -> Self {
        Self { may_defer, ..self }
    }

    /// Redirects the consumer to another replica and reads no records.
    #[must_use]
    pub fn preferred_replica(self, preferred_replica: Option<i32>) -> Self {
        Self { preferred_replica, ..self }
    }

    /// A partition that does not exist or that the client is not authorized to read.
    pub fn unreadable(error: ErrorCode, params: PartitionRequest) -> Self {
        Self { looked_up: false, ..Self::failed(error, params) }
    }

    /// A partition that exists but cannot be read on this broker.
    pub fn failed(error: ErrorCode, params: PartitionRequest) -> Self {
        Self {
            partition: Err(error),
            params,
            looked_up: true,
            paused: false,
            throttled: false,
            may_defer: false,
            preferred_replica: None,
            feed: None,
        }
    }
}

/// The result of reading one partition.
#[derive(Debug)]
pub struct ReadResult {
    /// [`ErrorCode::None`] on success.
    pub error: ErrorCode,
    /// This and the next two offsets are -1 on error.
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// The epoch and end offset at which the client's log diverges from this one.
    pub diverging: Option<(i32, i64)>,
    /// Whether the response lists aborted transactions, even if there are none.
    pub has_aborted_list: bool,
    pub aborted: Vec<CompletedTxn>,
    /// Complete record batches.
    pub batches: Vec<Bytes>,
    /// Batches that are read while the response is sent.
    pub(crate) deferred: Vec<Deferred>,
    /// Total size of all batches.
    pub bytes: usize,
    /// The preferred read replica. If set, no records were read.
    pub preferred_replica: Option<i32>,
    /// The consumer's position is beyond the log end or in an unknown epoch. The broker may report this only after it
    /// has confirmed that it is still the leader.
    pub needs_leader_check: bool,
    /// Nothing was read, possibly because the fetch had reached its byte limit.
    pub starved: bool,
    /// What counts towards `min_bytes`. A read that a limit truncated counts as the partition's limit, since whole
    /// batches may never add up to it.
    available: usize,
    awaits_remote: bool,
    seen: u64,
}

impl ReadResult {
    fn failed(error: ErrorCode, has_aborted_list: bool) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging: None,
            has_aborted_list,
            aborted: Vec::new(),
            batches: Vec::new(),
            deferred: Vec::new(),
            bytes: 0,
            preferred_replica: None,
            needs_leader_check: false,
            starved: false,
            available: 0,
            awaits_remote: false,
            seen: 0,
        }
    }

    fn data(data: FetchData, isolation: Isolation) -> Self {
        Self {
            error: ErrorCode::None,
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
            diverging: data.diverging.map(|end| (end.epoch, end.end)),
            has_aborted_list: isolation == Isolation::ReadCommitted,
            aborted: data.aborted,
            batches: data.batches,
            deferred: Vec::new(),
            bytes: data.bytes,
            preferred_replica: None,
            needs_leader_check: false,
            starved: false,
            available: data.bytes,
            awaits_remote: data.awaits_remote,
            seen: data.seen,
        }
    }

    /// Replaces the result with `NOT_LEADER_OR_FOLLOWER`.
    pub fn redirect_to_leader(&mut self) {
        *self = Self::failed(ErrorCode::NotLeaderOrFollower, false);
    }

    /// Whether the result completes the fetch regardless of `min_bytes`.
    pub fn is_urgent(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some() || self.preferred_replica.is_some()
    }
}

struct Step(Box<dyn DeferredBatches>);

impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes up to offset {}", self.0.bytes(), self.0.last_offset())
    }
}

// A step only reads, so a panic leaves nothing half changed.
impl RefUnwindSafe for Step {}

impl DeferredBytes for Step {
    fn size(&self) -> usize {
        self.0.bytes()
    }

    fn memory(&self) -> usize {
        self.0.memory()
    }

    fn read_cached(&self) -> Option<Vec<Bytes>> {
        self.0.read_cached()
    }

    fn read(&self) -> std::io::Result<Vec<Bytes>> {
        self.0.read().map_err(std::io::Error::other)
    }
}

/// The wait of one fetch for `min_bytes`. Each round creates a [`DelayedFetch`] for `min_bytes`, reads, and then calls
/// [`Wait::for_more`].
pub(crate) struct Wait {
    limits: Limits,
    started: Instant,
    has_waited: bool,
}

impl Wait {
    pub(crate) fn start(limits: Limits) -> Wait {
        Wait { limits, started: Instant::now(), has_waited: false }
    }

    pub(crate) fn is_over(&self, results: &[ReadResult]) -> bool {
        // Only records of open transactions, and loads for other fetches, can wake a fetch without being readable.
        if self.has_waited && !is_blocked_by_txn(results, self.limits) && !awaits_remote(results) {
            return true;
        }
        is_enough(results, self.limits) || Instant::now() >= self.started + max_wait(results, self.limits)
    }

    /// Waits for enough data, a partition state change or the timeout.
    pub(crate) async fn for_more(
        &mut self,
        items: &[PartitionRead],
        results: Vec<ReadResult>,
        fetch: Arc<DelayedFetch>,
    ) {
        // A marker is small, but makes its whole transaction readable.
        let found = if is_blocked_by_txn(&results, self.limits) {
            self.limits.min_bytes.saturating_sub(1)
        } else {
            results.iter().map(|result| result.available).sum()
        };
        fetch.credit(found as u64);

        for (item, result) in items.iter().zip(&results) {
            if let Ok(partition) = &item.partition {
                partition.watch(&fetch, result.seen);
            }
        }

        let deadline = self.started + max_wait(&results, self.limits);
        drop(results);
        let _ = tokio::time::timeout_at(deadline, fetch.woken()).await;
        self.has_waited = true;
    }
}

/// The partition, if a consumer's next read would find the same until it changes.
pub(crate) fn idle<'a>(slot: u32, item: &'a PartitionRead, result: &ReadResult) -> Option<IdlePartition<'a>> {
    let high_watermark = result.high_watermark;
    let is_at_end = item.params.offset == high_watermark && result.last_stable_offset == high_watermark;
    if !is_at_end || result.is_urgent() || result.awaits_remote {
        return None;
    }

    let partition = item.partition.as_ref().ok()?;
    Some(IdlePartition { slot, partition, high_watermark, log_start: result.log_start_offset })
}

fn max_wait(results: &[ReadResult], limits: Limits) -> Duration {
    let needs_remote = awaits_remote(results) && results.iter().all(|result| result.bytes == 0);
    if needs_remote { limits.max_wait.max(limits.remote_wait) } else { limits.max_wait }
}

fn awaits_remote(results: &[ReadResult]) -> bool {
    results.iter().any(|result| result.awaits_remote)
}

fn is_blocked_by_txn(results: &[ReadResult], limits: Limits) -> bool {
    limits.isolation == Isolation::ReadCommitted
        && results.iter().any(|result| result.last_stable_offset < result.high_watermark)
}

/// Records fetched bytes and failed fetches in the partitions' metrics.
pub fn record_metrics(items: &[PartitionRead], results: &[ReadResult]) {
    for (item, result) in items.iter().zip(results) {
        let Ok(partition) = &item.partition else { continue };
        partition.count_fetch(result.bytes);
        if result.error == ErrorCode::KafkaStorageError {
            partition.count_failed_fetch();
        }
    }
}

/// Whether the fetch can complete without waiting.
pub fn is_enough(results: &[ReadResult], limits: Limits) -> bool {
    let bytes: usize = results.iter().map(|result| result.available).sum();
    let awaits_first_bytes = bytes == 0 && results.iter().any(|result| result.awaits_remote);
    (bytes >= limits.min_bytes && !awaits_first_bytes) || results.iter().any(ReadResult::is_urgent)
}

/// Reads all partitions in order, without waiting for new data.
pub async fn read_once(items: &[PartitionRead], limits: Limits, memory: &ResponseMemory) -> Vec<ReadResult> {
    let max_bytes = items.iter().map(|item| usize::try_from(item.params.max_bytes).unwrap_or(0));
    let requested_bytes = max_bytes.fold(0, usize::saturating_add);
    let reservation = memory.hold(requested_bytes.min(limits.max_bytes));
    let mut remaining = reservation.bytes();
    let mut throttled_remaining = limits.throttled_bytes;
    let mut at_least_one = limits.at_least_one;
    let mut all = Vec::with_capacity(items.len());

    for item in items {
        let result = if item.throttled {
            let first = remaining > 0 && throttled_remaining == limits.throttled_bytes;
            read_one(item, limits, remaining.min(throttled_remaining), at_least_one || first).await
        } else {
            read_one(item, limits, remaining, at_least_one).await
        };

        if item.throttled {
            throttled_remaining = throttled_remaining.saturating_sub(result.bytes);
        }
        remaining = remaining.saturating_sub(result.bytes);
        at_least_one &= result.bytes == 0;
        all.push(result);
    }

    all
}

async fn read_one(item: &PartitionRead, limits: Limits, remaining: usize, at_least_one: bool) -> ReadResult {
    let partition = match &item.partition {
        Ok(partition) => partition,
        Err(error) => return ReadResult::failed(*error, !item.looked_up),
    };
    let max_bytes = usize::try_from(item.params.max_bytes).unwrap_or(0);
    let (remaining, at_least_one) =
        if item.paused || item.preferred_replica.is_some() { (0, false) } else { (remaining, at_least_one) };
    let subscriber = item.feed.as_ref().map(|(feed, slot)| Subscriber { feed, slot: *slot });

    let spec = FetchSpec {
        offset: item.params.offset,
        max_bytes: max_bytes.min(remaining),
        at_least_one,
        reader: limits.requester.reader(&item.params, subscriber),
        isolation: limits.isolation,
        // Unlike other APIs, Fetch treats every negative epoch as absent.
        current_leader_epoch: item.params.leader_epoch.max(-1),
        last_fetched_epoch: item.params.last_fetched_epoch,
    };

    let is_consumer = !matches!(limits.requester, Requester::Replica { .. });
    match partition.read_or_defer(spec, item.may_defer).await {
        Ok((data, steps)) => {
            // The remaining bytes were zero or less than the next batch.
            let more = remaining < max_bytes || partition.log_end_offset() > item.params.offset;
            let starved = data.bytes == 0 && !at_least_one && more;
            let needs_leader_check = is_consumer && data.diverging.is_some();
            let is_truncated = data.is_truncated && !item.paused && !item.throttled;

            ReadResult {
                available: if is_truncated { data.bytes.max(max_bytes) } else { data.bytes },
                deferred: steps.into_iter().map(|step| Arc::new(Step(step)) as Deferred).collect(),
                starved,
                needs_leader_check,
                preferred_replica: item.preferred_replica,
                ..ReadResult::data(data, limits.isolation)
            }
        }
        Err(error) => {
            let mut result = ReadResult::failed(error_codes::read(&error), false);
            if let ReadError::OutOfRange { offset, log_start, .. } = error {
                if is_consumer {
                    result.needs_leader_check = offset >= log_start;
                } else {
                    // A follower behind the log start offset restarts from it.
                    result.log_start_offset = log_start;
                }
            }
            result
        }
    }
}

#[doc(hidden)]
pub use crate::compat::in_delayed_fetch::*;
