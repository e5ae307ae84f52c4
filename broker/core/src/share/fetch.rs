//! Reads and acquires the records of one ShareFetch, and waits until there are some (`DelayedShareFetch.java`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_metadata::ErrorCode;
use millrace_replica::{DelayedFetch, FetchData, FetchSpec, Isolation, Partition, ReadError, Reader};
use millrace_share::{AbortedTxn, Acquired, Demand, LogBatch, Owner, Rules, log_batches};
use tokio::time::Instant;

use crate::Broker;
use crate::share::history::consumer_error;
use crate::share::partitions::{Hosted, TURN_TIMEOUT_MS};

/// A consumer allows 50 MB but takes 500 records, so a read is sized by the records of the previous one. These are the
/// size of the first read, and the margin of the others.
const FIRST_READ_BYTES: usize = 1 << 20;
const READ_MARGIN_BYTES: usize = 16 << 10;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Its `max_records` applies to all partitions together.
    pub demand: Demand,
    pub min_bytes: usize,
    /// The first batch is returned even if it is larger.
    pub max_bytes: usize,
    pub deadline: Instant,
}

/// The records of one partition.
#[derive(Debug, Default)]
pub struct Delivered {
    pub acquired: Vec<Acquired>,
    /// The batches that have acquired records, as the log returned them.
    pub batches: Vec<Bytes>,
    pub bytes: usize,
}

/// Returns one result per partition. Earlier partitions are served first, and fetches that wait take turns.
///
/// Acquires nothing once the consumer `has_left`: each attempt counts towards the delivery limit, also if nobody
/// receives the records.
pub async fn fetch(
    broker: &Broker,
    partitions: &[Arc<Hosted>],
    rules: &Rules,
    limits: Limits,
    has_left: impl Fn() -> bool,
) -> Vec<Result<Delivered, ErrorCode>> {
    let places = Places { partitions, owner: limits.demand.owner };
    while !has_left() {
        let waiter = DelayedFetch::new(1);
        let is_due = Instant::now() >= limits.deadline;
        // A fetch that waits for more bytes would keep the others from the records that it does not take.
        let takes_turns = !is_due && limits.min_bytes <= 1;
        let mut fetch = Fetch { broker, rules, waiter: &waiter, takes_turns, has_deferred: false, has_suspects: false };
        if is_due || limits.min_bytes <= 1 || fetch.available_bytes(partitions).await >= limits.min_bytes {
            let results = fetch.acquire_all(partitions, limits).await;
            if is_due || results.iter().any(|result| !result.as_ref().is_ok_and(|found| found.acquired.is_empty())) {
                return results;
            }
        }

        if takes_turns {
            places.join();
        }
        if waiter.has_fired() {
            tokio::task::yield_now().await;
        }

        let turn_timeout = Instant::now() + Duration::from_millis(TURN_TIMEOUT_MS.unsigned_abs());
        let until = if fetch.has_deferred { limits.deadline.min(turn_timeout) } else { limits.deadline };
        let _ = tokio::time::timeout_at(until, waiter.woken()).await;
    }

    partitions.iter().map(|_| Ok(Delivered::default())).collect()
}

/// A fetch's places in the queues of its partitions, which it leaves when this is dropped.
struct Places<'a> {
    partitions: &'a [Arc<Hosted>],
    owner: Owner,
}

impl Places<'_> {
    fn join(&self) {
        for hosted in self.partitions {
            hosted.turns.lock().join(self.owner);
        }
    }
}

impl Drop for Places<'_> {
    fn drop(&mut self) {
        for hosted in self.partitions {
            hosted.turns.lock().leave(self.owner);
        }
    }
}

/// One attempt. `waiter` is woken when another attempt could find more.
struct Fetch<'a> {
    broker: &'a Broker,
    rules: &'a Rules,
    waiter: &'a Arc<DelayedFetch>,
    takes_turns: bool,
    /// It left the records of a partition to a fetch that has waited longer.
    has_deferred: bool,
    /// It acquired records that have failed repeatedly. Those of other partitions must not fail with them.
    has_suspects: bool,
}

impl Fetch<'_> {
    /// An estimate. An error counts as enough, so that it is reported at once.
    async fn available_bytes(&self, partitions: &[Arc<Hosted>]) -> usize {
        let mut bytes = 0;
        for hosted in partitions {
            let Ok(next) = hosted.next_offset(self.rules, self.waiter) else { return usize::MAX };
            let Some(next) = next else { continue };
            let Ok(data) = read(&hosted.replica, i64::MAX, 0, false, false).await else { return usize::MAX };
            hosted.replica.watch(self.waiter, data.seen);
            bytes += hosted.replica.readable_bytes_from(next) as usize;
        }
        bytes
    }

    async fn acquire_all(&mut self, partitions: &[Arc<Hosted>], limits: Limits) -> Vec<Result<Delivered, ErrorCode>> {
        let mut results = Vec::with_capacity(partitions.len());
        let mut demand = limits.demand;
        let mut bytes = 0;
        for hosted in partitions {
            let is_full = self.has_suspects || demand.max_records <= 0 || (bytes > 0 && bytes >= limits.max_bytes);
            let result = if is_full {
                Ok(Delivered::default())
            } else {
                self.acquire(hosted, demand, limits.max_bytes - bytes, bytes == 0).await
            };
            if let Ok(found) = &result {
                demand.max_records -= found.acquired.iter().map(Acquired::count).sum::<i64>();
                bytes += found.bytes;
            }
            results.push(result);
        }

        results
    }

    async fn acquire(
        &mut self,
        hosted: &Hosted,
        demand: Demand,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Delivered, ErrorCode> {
        let Fetch { broker, rules, waiter, takes_turns, .. } = *self;
        let mut record_bytes = hosted.reader.lock().await;
        let Some(from) = hosted.next_offset(rules, waiter)? else { return Ok(Delivered::default()) };

        let end =
            if rules.read_committed { hosted.replica.last_stable_offset() } else { hosted.replica.high_watermark() };
        let is_contested = takes_turns && from < end;
        if is_contested && hosted.turns.lock().defer_unless_next(demand.owner, waiter, broker.clock.monotonic_ms()) {
            self.has_deferred = true;
            return Ok(Delivered::default());
        }

        let records = demand.max_records.min(rules.max_in_flight.into()) as usize;
        let wanted = record_bytes.map_or(FIRST_READ_BYTES, |bytes| bytes.saturating_mul(records + records / 8));
        let memory = broker.fetch.response_memory.hold(wanted.saturating_add(READ_MARGIN_BYTES).min(max_bytes));
        let data = match read(&hosted.replica, from, memory.bytes(), at_least_one, rules.read_committed).await {
            Ok(data) => data,
            // Retention overtook the read. The next attempt follows the log start offset.
            Err(ReadError::OutOfRange { offset, log_start, .. }) if offset < log_start => {
                waiter.fire();
                return Ok(Delivered::default());
            }
            Err(error) => return Err(consumer_error(error)),
        };

        let aborted = data.aborted.iter().map(|txn| AbortedTxn {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            marker_offset: txn.marker_offset,
        });
        let ranges = log_batches(&data.batches, aborted.collect()).ok_or(ErrorCode::CorruptMessage)?;
        let Some((first, last)) = ranges.first().zip(ranges.last()) else {
            hosted.replica.watch(waiter, data.seen);
            return Ok(Delivered::default());
        };

        *record_bytes = Some(data.bytes.div_ceil((last.last - first.first + 1).max(1) as usize));
        if !hosted.is_led() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        let now_ms = broker.clock.monotonic_ms();
        let acquired = hosted.change(rules, |state| {
            let is_suspect = state.is_suspect(from, rules);
            if is_suspect && !at_least_one {
                return Vec::new();
            }

            self.has_suspects = is_suspect;
            state.acquire(from, &ranges, demand, rules, now_ms)
        });
        let acquired = acquired.unwrap_or_default();
        if acquired.is_empty() {
            // The read had only aborted or finished records, and the next one starts after them.
            waiter.fire();
        }

        let delivered = keep_acquired(data.batches, &ranges, acquired);
        hosted.replica.count_fetch(delivered.bytes);
        Ok(delivered)
    }
}

/// Reads from `offset`, or from the high watermark if that is lower.
pub(super) async fn read(
    replica: &Partition,
    offset: i64,
    max_bytes: usize,
    at_least_one: bool,
    read_committed: bool,
) -> Result<FetchData, ReadError> {
    let spec = FetchSpec {
        reader: Reader::Consumer,
        offset: offset.min(replica.high_watermark()),
        max_bytes,
        at_least_one,
        isolation: if read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
    };
    replica.read(spec).await
}

fn keep_acquired(mut batches: Vec<Bytes>, ranges: &[LogBatch], acquired: Vec<Acquired>) -> Delivered {
    let mut ranges = ranges.iter();
    batches.retain(|_| ranges.next().is_some_and(|batch| is_acquired(batch, &acquired)));
    Delivered { bytes: batches.iter().map(Bytes::len).sum(), batches, acquired }
}

fn is_acquired(batch: &LogBatch, acquired: &[Acquired]) -> bool {
    acquired.get(acquired.partition_point(|span| span.last < batch.first)).is_some_and(|span| span.first <= batch.last)
}
