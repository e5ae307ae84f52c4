//! Reads from a partition: Fetch, ListOffsets, OffsetForLeaderEpoch and DescribeProducers; also DeleteRecords.

use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{CompletedTxn, EpochEnd, PartitionLog, TimestampOffset};
use millrace_metadata::NodeId;
use millrace_records::BatchView;
use millrace_store::{ReadChunk, ReadSpec, TailRead};

use crate::change_feed::Subscriber;
use crate::error::{DeleteRecordsError, ReadError};
use crate::isr::{FollowerPosition, InvalidFollower, IsrContext};
use crate::partition::{Partition, ProducerInfo};

/// A read of up to this many bytes may copy them from the page cache on a runtime thread.
const MAX_INLINE_BYTES: usize = 4 << 20;
/// After such a read of this many bytes, other tasks run.
const YIELD_BYTES: usize = 64 << 10;

/// The sender of a fetch.
#[derive(Debug, Clone, Copy)]
pub enum Reader<'a> {
    /// A consumer that reads from the leader.
    Consumer,
    /// A consumer that a follower may serve, up to the follower's high watermark (KIP-392). For an offset out of its
    /// range, a follower returns [`ReadError::NotLeader`].
    ConsumerAnywhere,
    /// A follower. Its fetch offset confirms that all lower offsets are durable on it.
    Replica {
        id: NodeId,
        /// −1 if the request has none (KIP-903).
        broker_epoch: i64,
        log_start: i64,
        /// Monotonic time in ms.
        now_ms: i64,
        /// The feed to notify of later changes.
        subscriber: Option<Subscriber<'a>>,
    },
}

/// Which records a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Below the high watermark.
    ReadUncommitted,
    /// Below the last stable offset.
    ReadCommitted,
    /// Everything: for replicas.
    LogEnd,
}

/// One partition of a Fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchSpec<'a> {
    pub reader: Reader<'a>,
    pub offset: i64,
    pub max_bytes: usize,
    /// Return the first batch even if it is larger than `max_bytes` (KIP-74).
    pub at_least_one: bool,
    /// Ignored for followers, which read to the log end offset.
    pub isolation: Isolation,
    /// −1: not checked.
    pub current_leader_epoch: i32,
    /// −1: not checked (KIP-320).
    pub last_fetched_epoch: i32,
}

/// The result of a fetch from one partition.
#[derive(Debug, Clone, Default)]
pub struct FetchData {
    /// Whole batches in offset order; the first may begin before the requested offset.
    pub batches: Vec<Bytes>,
    /// Sum of their lengths.
    pub bytes: usize,
    /// A byte limit ended the read before the end of what the reader may see.
    pub is_truncated: bool,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// Set, instead of batches, if the client's log diverges: the end of its last fetched epoch in this log.
    pub diverging: Option<EpochEnd>,
    /// For `read_committed`: the aborted transactions that overlap the batches.
    pub aborted: Vec<CompletedTxn>,
    /// The partition's readable byte count at the time of the read, for [`Partition::watch`].
    pub seen: u64,
}

/// The target of a ListOffsets lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// −1: the end of what the reader may see.
    Latest,
    /// −2: the log start.
    Earliest,
    /// −3: the record with the largest timestamp.
    MaxTimestamp,
    /// −4: the log start, as nothing is tiered.
    EarliestLocal,
    /// −5: nothing is tiered.
    LatestTiered,
    /// The first record with this timestamp (ms since 1970) or a later one.
    Timestamp(i64),
}

/// One partition of a ListOffsets.
#[derive(Debug, Clone, Copy)]
pub struct OffsetQuery {
    pub spec: OffsetSpec,
    pub isolation: Isolation,
    /// −1: not checked.
    pub current_leader_epoch: i32,
    /// Respond even as a follower (replica id −2).
    pub any_replica: bool,
}

/// The result of a ListOffsets lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// −1 unless it was looked up by time.
    pub timestamp: i64,
    pub offset: i64,
    /// Leader epoch of the offset, −1 if unknown.
    pub leader_epoch: i32,
}

/// Runs work that may block on disk on a blocking thread.
pub(crate) async fn run_blocking<T, F>(work: F) -> Result<T, ReadError>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, ReadError> + Send + 'static,
{
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        // The runtime is shutting down, or the work panicked and the panic has been logged.
        Err(_) => Err(ReadError::Storage(millrace_store::StoreError::Closed)),
    }
}

/// Changes threads only if the read is large or must wait for the disk.
async fn read_stored(log: Arc<PartitionLog>, spec: ReadSpec) -> Result<ReadChunk, ReadError> {
    let cached = if spec.max_bytes <= MAX_INLINE_BYTES { log.read_cached(spec) } else { None };
    let Some(chunk) = cached else { return run_blocking(move || Ok(log.read(spec)?)).await };

    // A fetch of many partitions must not keep the thread from other connections.
    if chunk.bytes >= YIELD_BYTES {
        tokio::task::yield_now().await;
    } else {
        tokio::task::coop::consume_budget().await;
    }
    Ok(chunk)
}

impl Partition {
    /// Reads from memory and the page cache inline, and from disk on a blocking thread.
    pub async fn read(&self, spec: FetchSpec<'_>) -> Result<FetchData, ReadError> {
        let found = loop {
            let log = self.log().clone();
            match self.begin_read(spec) {
                Ok(ReadStep::Disk(data, read)) => {
                    break read_stored(log, read).await.map(|chunk| with_batches(data, chunk, read));
                }
                Ok(ReadStep::Load) => run_blocking(move || Ok(log.load()?)).await?,
                Ok(ReadStep::Done(data)) => break Ok(data),
                Err(error) => break Err(error),
            }
        };

        self.redirect_to_leader(&spec, found.and_then(|data| self.with_aborted(&spec, data)))
    }

    /// As [`Partition::read`], but blocks on disk in the calling thread.
    pub fn read_blocking(&self, spec: FetchSpec<'_>) -> Result<FetchData, ReadError> {
        let found = loop {
            match self.begin_read(spec) {
                Ok(ReadStep::Disk(data, read)) => {
                    break self.log().read(read).map(|chunk| with_batches(data, chunk, read)).map_err(ReadError::from);
                }
                Ok(ReadStep::Load) => self.log().load()?,
                Ok(ReadStep::Done(data)) => break Ok(data),
                Err(error) => break Err(error),
            }
        };
        self.redirect_to_leader(&spec, found.and_then(|data| self.with_aborted(&spec, data)))
    }

    /// Runs after the read, because the cleaner forgets an aborted transaction before it removes its marker.
    fn with_aborted(&self, spec: &FetchSpec<'_>, data: FetchData) -> Result<FetchData, ReadError> {
        let last = data.batches.last().and_then(|bytes| BatchView::new(bytes));
        let Some(last) = last.filter(|_| spec.isolation == Isolation::ReadCommitted) else { return Ok(data) };
        // Only a truncation unloads the state.
        let aborted = self.log().aborted_txns(spec.offset, last.last_offset() + 1).ok_or(ReadError::NotLeader)?;
        // Retention may have deleted the records, and with them their aborted transactions.
        self.log().check_offset(spec.offset)?;
        Ok(FetchData { aborted, ..data })
    }

    /// Only a leader may tell a consumer that its offset is out of range or diverges. A follower may simply be behind,
    /// and the consumer would assume data loss and reset its offset. A follower returns `NotLeader` instead.
    fn redirect_to_leader(
        &self,
        spec: &FetchSpec<'_>,
        found: Result<FetchData, ReadError>,
    ) -> Result<FetchData, ReadError> {
        // A repair asks every replica, and must learn which of them lack the offset.
        if matches!(spec.reader, Reader::ConsumerAnywhere) && spec.isolation == Isolation::LogEnd {
            return found;
        }

        let rejects_offset = match &found {
            Ok(data) => data.diverging.is_some(),
            Err(error) => matches!(error, ReadError::OutOfRange { .. }),
        };
        match spec.reader {
            Reader::Consumer | Reader::ConsumerAnywhere if rejects_offset && !self.is_leader() => {
                Err(ReadError::NotLeader)
            }
            _ => found,
        }
    }

    fn check_reader(&self, spec: &FetchSpec<'_>) -> Result<(), ReadError> {
        match spec.reader {
            Reader::Consumer => self.check_leader(spec.current_leader_epoch),
            Reader::ConsumerAnywhere => self.check_replica(spec.current_leader_epoch),
            Reader::Replica { id, broker_epoch, log_start, subscriber, .. } => {
                self.check_leader(spec.current_leader_epoch)?;
                let position = FollowerPosition { id, broker_epoch, end: spec.offset, log_start, subscriber };
                self.progress().check_replica(position).map_err(|bad| match bad {
                    InvalidFollower::Unknown => ReadError::UnknownReplica { id },
                    InvalidFollower::Stale => ReadError::NotLeader,
                })
            }
        }
    }

    fn begin_read(&self, spec: FetchSpec<'_>) -> Result<ReadStep, ReadError> {
        self.check_reader(&spec)?;
        let seen = self.progress().readable();
        let high_watermark = self.high_watermark();
        let Some(last_stable_offset) = self.log().last_stable_offset(high_watermark) else { return Ok(ReadStep::Load) };

        let mut data = FetchData {
            high_watermark,
            last_stable_offset,
            log_start_offset: self.log_start_offset(),
            seen,
            ..FetchData::default()
        };

        if spec.last_fetched_epoch >= 0 {
            match self.divergence(&spec)? {
                None => return Ok(ReadStep::Load),
                Some(Divergence::At(end)) => {
                    data.diverging = Some(end);
                    return Ok(ReadStep::Done(data));
                }
                Some(Divergence::None) => {}
            }
        }

        if let Reader::Replica { log_start, .. } = spec.reader
            && spec.last_fetched_epoch < 0
            && log_start > data.log_start_offset
        {
            // The follower is empty and starts at an earlier leader's log start offset. It must not skip this leader's
            // earlier records.
            data.diverging = Some(EpochEnd { end: data.log_start_offset, ..EpochEnd::UNKNOWN });
            return Ok(ReadStep::Done(data));
        }

        let until = match (spec.reader, spec.isolation) {
            (Reader::Replica { .. }, _) => {
                self.record_follower_fetch(&spec)?;
                // This fetch may just have advanced it.
                data.high_watermark = self.high_watermark();
                // Includes records that are not durable yet. The high watermark also waits for the leader's durable end
                // offset, and a leader that lost unsynced records never leads again in the same epoch.
                self.log_end_offset()
            }
            (_, Isolation::ReadUncommitted) => data.high_watermark,
            (_, Isolation::ReadCommitted) => data.last_stable_offset,
            (_, Isolation::LogEnd) => i64::MAX,
        };

        // The reader is caught up, which is the common case, or is a follower that must get no records now.
        let no_records_wanted =
            matches!(spec.reader, Reader::Replica { .. }) && spec.max_bytes == 0 && !spec.at_least_one;
        if spec.offset == until || no_records_wanted {
            return Ok(ReadStep::Done(data));
        }

        let max_bytes = spec.max_bytes;
        let at_least_one = spec.at_least_one;
        let read = ReadSpec { from: spec.offset, until, max_bytes, at_least_one, copy: false };
        match self.log().read_tail(read)? {
            TailRead::Hit(chunk) => Ok(ReadStep::Done(with_batches(data, chunk, read))),
            TailRead::Miss => {
                // Only a follower outside the ISR makes a bulk copy; in-sync followers all read the same recent data.
                let copy = matches!(spec.reader, Reader::Replica { id, .. } if self.is_out_of_sync(id));
                Ok(ReadStep::Disk(data, ReadSpec { copy, ..read }))
            }
        }
    }

    /// Records the position of a follower whose fetch offset is within this log.
    fn record_follower_fetch(&self, spec: &FetchSpec<'_>) -> Result<(), ReadError> {
        let Reader::Replica { id, broker_epoch, log_start, now_ms, subscriber } = spec.reader else {
            return Ok(());
        };

        self.log().check_offset(spec.offset)?;
        let shared = self.shared();
        let brokers = shared.brokers();
        let cx = IsrContext {
            now_ms: shared.advance_clock(now_ms),
            lag_time_max_ms: shared.settings().lag_time_max_ms,
            brokers: &brokers,
        };
        let position = FollowerPosition { id, broker_epoch, end: spec.offset, log_start, subscriber };
        if self.progress().replica_fetched(position, &cx) {
            shared.isr.push(self.key());
        }
        Ok(())
    }

    /// Checks whether the reader's log is a prefix of this one. `None` if the epochs are not loaded yet.
    fn divergence(&self, spec: &FetchSpec<'_>) -> Result<Option<Divergence>, ReadError> {
        let Some(found) = self.log().try_end_offset_for_epoch(self.led_epoch(), spec.last_fetched_epoch) else {
            return Ok(None);
        };
        if found.epoch < 0 {
            let log_start = self.log_start_offset();
            let end = self.log_end_offset();
            return Err(ReadError::OutOfRange { offset: spec.offset, log_start, end });
        }
        let diverges = found.epoch < spec.last_fetched_epoch || found.end < spec.offset;
        Ok(Some(if diverges { Divergence::At(found) } else { Divergence::None }))
    }

    /// The current epoch on a leader, −1 on a follower. Until it has a batch, it starts at the log end offset.
    fn led_epoch(&self) -> i32 {
        // Load the epoch first, to match the order in `Partition::apply`; the result is then an epoch that this broker
        // led.
        let epoch = self.leader_epoch();
        if self.is_leader() { epoch } else { -1 }
    }

    /// The end offset of `epoch` in this log; (−1, −1) if unknown.
    pub async fn end_offset_for_epoch(&self, current_leader_epoch: i32, epoch: i32) -> Result<EpochEnd, ReadError> {
        self.check_leader(current_leader_epoch)?;
        let log = self.log().clone();
        let current = self.led_epoch();
        let found = run_blocking(move || {
            log.assign_epoch(current)?;
            Ok(log.end_offset_for_epoch(epoch)?)
        })
        .await?;

        // A replica that has just lost leadership may no longer know its last epoch, which the client would take for
        // data loss.
        if current < 0 || self.led_epoch() != current {
            return Err(ReadError::NotLeader);
        }
        Ok(found)
    }

    /// Serves ListOffsets (`Partition.fetchOffsetForTimestamp`); `None` if no offset matches.
    pub async fn list_offset(&self, query: OffsetQuery) -> Result<Option<ListedOffset>, ReadError> {
        match self.check_leader(query.current_leader_epoch) {
            Err(ReadError::NotLeader) if query.any_replica => {}
            result => result?,
        }
        if query.isolation == Isolation::ReadCommitted && self.log().last_stable_offset(0).is_none() {
            let log = self.log().clone();
            run_blocking(move || Ok(log.load()?)).await?;
        }

        let limit = match query.isolation {
            Isolation::ReadUncommitted => self.high_watermark(),
            Isolation::ReadCommitted => self.last_stable_offset(),
            Isolation::LogEnd => self.log_end_offset(),
        };
        let behind = query.isolation != Isolation::LogEnd && self.epoch_start() > self.high_watermark();
        let log = self.log().clone();

        let found = match query.spec {
            OffsetSpec::Latest if behind => return Err(ReadError::OffsetNotAvailable),
            OffsetSpec::Latest => {
                let leader_epoch = self.leader_epoch();
                return Ok(Some(ListedOffset { timestamp: -1, offset: limit, leader_epoch }));
            }
            OffsetSpec::LatestTiered => return Ok(None),
            OffsetSpec::Earliest | OffsetSpec::EarliestLocal => return self.earliest_offset().await.map(Some),
            OffsetSpec::MaxTimestamp => run_blocking(move || Ok(log.max_timestamp()?)).await?,
            OffsetSpec::Timestamp(target) => run_blocking(move || Ok(log.offset_for_timestamp(target)?)).await?,
        };

        match found {
            Some(TimestampOffset { timestamp, offset, leader_epoch }) if offset < limit => {
                Ok(Some(ListedOffset { timestamp, offset, leader_epoch }))
            }
            _ if behind => Err(ReadError::OffsetNotAvailable),
            _ => Ok(None),
        }
    }

    /// Changes threads only to load the log's state, because a request can name thousands of partitions.
    async fn earliest_offset(&self) -> Result<ListedOffset, ReadError> {
        let start = || self.log().try_start_and_epoch(self.led_epoch());
        if start().is_none() {
            let log = self.log().clone();
            run_blocking(move || Ok(log.load()?)).await?;
        }
        // A truncation can discard the state again. Clients retry.
        let (offset, leader_epoch) = start().ok_or(ReadError::OffsetNotAvailable)?;
        Ok(ListedOffset { timestamp: -1, offset, leader_epoch })
    }

    /// The active producers, sorted by id.
    pub async fn producers(&self) -> Result<Vec<ProducerInfo>, ReadError> {
        let log = self.log().clone();
        let producers = run_blocking(move || Ok(log.producers()?)).await?;
        Ok(producers.into_iter().map(|(id, producer)| ProducerInfo::new(id, &producer)).collect())
    }

    /// Advances the log start offset to `offset`, or to the high watermark for −1. Returns the new log start offset.
    pub async fn delete_records(&self, offset: i64) -> Result<i64, DeleteRecordsError> {
        let policy = self.log().config().cleanup_policy;
        if self.is_leader() && policy.compact && !policy.delete {
            return Err(DeleteRecordsError::NotDeletable);
        }
        self.trim(offset).await
    }

    /// As [`Partition::delete_records`], regardless of `cleanup.policy`.
    pub async fn trim(&self, offset: i64) -> Result<i64, DeleteRecordsError> {
        if !self.is_leader() {
            return Err(DeleteRecordsError::NotLeader);
        }

        let log = self.log().clone();
        let high_watermark = self.high_watermark();
        let to = if offset == -1 { high_watermark } else { offset };
        if to < 0 || to > high_watermark {
            return Err(DeleteRecordsError::OutOfRange { offset, high_watermark });
        }

        let moved = run_blocking(move || {
            log.set_log_start(to)?;
            Ok(log.log_start())
        });
        let moved = moved.await;
        self.progress().log_start_moved();
        moved.map_err(|error| match error {
            ReadError::Storage(error) => DeleteRecordsError::Storage(error),
            _ => DeleteRecordsError::NotLeader,
        })
    }
}

enum ReadStep {
    Done(FetchData),
    Disk(FetchData, ReadSpec),
    /// The log's state must be loaded first.
    Load,
}

enum Divergence {
    None,
    At(EpochEnd),
}

fn with_batches(data: FetchData, chunk: ReadChunk, read: ReadSpec) -> FetchData {
    let last = chunk.batches.last().and_then(|bytes| BatchView::new(bytes));
    // Only a debugging reader has no upper offset.
    let is_truncated = read.until < i64::MAX && last.map_or(read.from, |last| last.last_offset() + 1) < read.until;
    FetchData { is_truncated, bytes: chunk.bytes, batches: chunk.batches, ..data }
}
