//! Reads from a partition: Fetch, OffsetForLeaderEpoch and DescribeProducers.

use std::sync::Arc;

use bytes::Bytes;
use millrace_log::{CompletedTxn, EpochEnd, EpochStart, PartitionLog};
use millrace_metadata::NodeId;
use millrace_metadata::features::{LINKS, MILLRACE_VERSION};
use millrace_metadata::tiering::RemoteHead;
use millrace_records::BatchView;
use millrace_store::{CachedRead, DeferredBatches, ReadChunk, ReadSpec, StoreError, TailRead};

use crate::change_feed::Subscriber;
use crate::error::ReadError;
use crate::high_watermark::Progress;
use crate::isr::{FollowerPosition, InvalidFollower, IsrContext};
use crate::partition::{Partition, ProducerInfo};
use crate::remote_log::{DelayedFetches, RemoteBatches, RemoteLog, RemoteRead};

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
    /// The batches are being loaded from the bucket, after which the partition wakes its delayed fetches.
    pub awaits_remote: bool,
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
async fn read_stored(log: Arc<PartitionLog>, spec: ReadSpec, may_defer: bool) -> Result<CachedRead, ReadError> {
    let cached = if spec.max_bytes > MAX_INLINE_BYTES {
        None
    } else if may_defer {
        log.read_or_defer(spec)
    } else {
        log.read_cached(spec).map(CachedRead::Batches)
    };
    let Some(read) = cached else { return run_blocking(move || Ok(CachedRead::Batches(log.read(spec)?))).await };

    // A fetch of many partitions must not keep the thread from other connections.
    if matches!(&read, CachedRead::Batches(chunk) if chunk.bytes >= YIELD_BYTES) {
        tokio::task::yield_now().await;
    } else {
        tokio::task::coop::consume_budget().await;
    }
    Ok(read)
}

impl Partition {
    /// Reads from memory and the page cache inline, and from disk on a blocking thread.
    pub async fn read(&self, spec: FetchSpec<'_>) -> Result<FetchData, ReadError> {
        Ok(self.read_or_defer(spec, false).await?.0)
    }

    /// If `may_defer`, a large read returns steps instead of [`FetchData::batches`]. The other fields cover them.
    pub async fn read_or_defer(
        &self,
        mut spec: FetchSpec<'_>,
        may_defer: bool,
    ) -> Result<(FetchData, Vec<Box<dyn DeferredBatches>>), ReadError> {
        loop {
            let log = self.log().clone();
            let local_start = self.tiered_local_start();
            let mut deferred = Vec::new();
            let found = match self.begin_read(spec) {
                Ok(ReadStep::Disk(data, read)) => match read_stored(log, read, may_defer).await {
                    Ok(CachedRead::Batches(chunk)) => Ok(with_batches(data, chunk, read)),
                    Ok(CachedRead::Deferred(steps)) => {
                        deferred = steps;
                        let bytes = deferred.iter().map(|step| step.bytes()).sum();
                        Ok(FetchData { bytes, is_truncated: true, ..data })
                    }
                    Err(error) => Err(error),
                },
                Ok(ReadStep::Load) => {
                    run_blocking(move || Ok(log.load()?)).await?;
                    continue;
                }
                Ok(ReadStep::SkipTo(offset)) => {
                    spec = FetchSpec { offset, last_fetched_epoch: -1, ..spec };
                    continue;
                }
                Ok(ReadStep::Remote(data)) => return Ok((data, deferred)),
                Ok(ReadStep::Done(data)) => Ok(data),
                Err(error) => Err(error),
            };

            if let Some(result) = self.finish_read(&spec, local_start, found, &deferred) {
                return Ok((result?, deferred));
            }
        }
    }

    /// As [`Partition::read`], but blocks on disk in the calling thread.
    pub fn read_blocking(&self, mut spec: FetchSpec<'_>) -> Result<FetchData, ReadError> {
        loop {
            let local_start = self.tiered_local_start();
            let found = match self.begin_read(spec) {
                Ok(ReadStep::Disk(data, read)) => {
                    self.log().read(read).map(|chunk| with_batches(data, chunk, read)).map_err(ReadError::from)
                }
                Ok(ReadStep::Load) => {
                    self.log().load()?;
                    continue;
                }
                Ok(ReadStep::SkipTo(offset)) => {
                    spec = FetchSpec { offset, last_fetched_epoch: -1, ..spec };
                    continue;
                }
                Ok(ReadStep::Remote(data)) => return Ok(data),
                Ok(ReadStep::Done(data)) => Ok(data),
                Err(error) => Err(error),
            };

            if let Some(result) = self.finish_read(&spec, local_start, found, &[]) {
                return result;
            }
        }
    }

    /// The local start offset of a partition that has uploaded records.
    fn tiered_local_start(&self) -> Option<i64> {
        self.log().remote_head().map(|_| self.local_start_offset())
    }

    /// `None` if the offset was evicted since `local_start` was taken. The store may then have skipped records.
    fn finish_read(
        &self,
        spec: &FetchSpec<'_>,
        local_start: Option<i64>,
        found: Result<FetchData, ReadError>,
        deferred: &[Box<dyn DeferredBatches>],
    ) -> Option<Result<FetchData, ReadError>> {
        let found = found.and_then(|data| self.with_aborted(spec, data, deferred));
        let now = self.tiered_local_start();
        let is_evicted = now != local_start && now > Some(spec.offset);
        if is_evicted { None } else { Some(self.redirect_to_leader(spec, found)) }
    }

    pub(crate) fn remote_log(&self) -> Result<&Arc<dyn RemoteLog>, ReadError> {
        let remote = self.shared().remote.get();
        remote.ok_or_else(|| ReadError::Remote("this broker runs without remote.log.storage.system.enable".into()))
    }

    /// See [`RemoteLog::read`].
    pub(crate) fn read_remote(
        &self,
        head: Arc<RemoteHead>,
        spec: ReadSpec,
    ) -> Result<Option<RemoteBatches>, ReadError> {
        let read = RemoteRead { partition: self.key(), head, spec, fetches: self.progress().clone() };
        self.remote_log()?.read(read).transpose().map_err(|error| ReadError::Remote(error.0))
    }

    /// Serves an offset below the local start, or below the log start offset.
    fn begin_remote_read(
        &self,
        spec: &FetchSpec<'_>,
        head: Arc<RemoteHead>,
        data: FetchData,
    ) -> Result<ReadStep, ReadError> {
        let offset = spec.offset;
        let log_start = self.log_start_offset();
        if offset < log_start {
            return Err(ReadError::OutOfRange { offset, log_start, end: self.log_end_offset() });
        }

        let until = match (spec.reader, spec.isolation) {
            (Reader::Replica { .. }, _) => return Err(ReadError::MovedToTieredStorage),
            // A repair can read the bucket itself.
            (_, Isolation::LogEnd) => {
                return Err(ReadError::OutOfRange { offset, log_start, end: self.log_end_offset() });
            }
            (_, Isolation::ReadUncommitted) => data.high_watermark,
            (_, Isolation::ReadCommitted) => data.last_stable_offset,
        };

        // A rollback of the metadata has lost the uploads that followed.
        if offset >= head.end {
            return Ok(ReadStep::SkipTo(self.local_start_offset()));
        }
        if offset >= until || (spec.max_bytes == 0 && !spec.at_least_one) {
            return Ok(ReadStep::Remote(FetchData { is_truncated: offset < until, ..data }));
        }

        let read =
            ReadSpec { from: offset, until, max_bytes: spec.max_bytes, at_least_one: spec.at_least_one, copy: false };
        let Some(RemoteBatches { batches, aborted }) = self.read_remote(head, read)? else {
            return Ok(ReadStep::Remote(FetchData { awaits_remote: true, ..data }));
        };
        let chunk = ReadChunk { bytes: batches.iter().map(Bytes::len).sum(), batches };
        let aborted = if spec.isolation == Isolation::ReadCommitted { aborted } else { Vec::new() };
        Ok(ReadStep::Remote(FetchData { aborted, ..with_batches(data, chunk, read) }))
    }

    /// Runs after the read, because the cleaner forgets an aborted transaction before it removes its marker.
    fn with_aborted(
        &self,
        spec: &FetchSpec<'_>,
        data: FetchData,
        deferred: &[Box<dyn DeferredBatches>],
    ) -> Result<FetchData, ReadError> {
        let last = match deferred.last() {
            Some(step) => Some(step.last_offset()),
            None => data.batches.last().and_then(|bytes| BatchView::new(bytes)).map(|batch| batch.last_offset()),
        };
        let Some(last) = last else { return Ok(data) };

        let mut aborted = Vec::new();
        if spec.isolation == Isolation::ReadCommitted {
            // Only a truncation unloads the state.
            aborted = self.log().aborted_txns(spec.offset, last + 1).ok_or(ReadError::NotLeader)?;
        }

        // After a deletion, the store skips to the new start, and the aborted transactions below it are gone.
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

        if let Reader::Replica { id, log_start, .. } = spec.reader
            && log_start > data.log_start_offset
            && self.shares_history_below(log_start, id, spec.last_fetched_epoch)
        {
            self.adopt_follower_start(log_start);
        }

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

        if let Reader::Replica { id, log_start, .. } = spec.reader
            && spec.last_fetched_epoch < 0
            && log_start > data.log_start_offset
            && !self.may_keep_start(id, log_start)
        {
            // The follower is empty and starts at an earlier leader's log start offset. It must not skip this leader's
            // earlier records.
            data.diverging = Some(EpochEnd { end: data.log_start_offset, ..EpochEnd::UNKNOWN });
            return Ok(ReadStep::Done(data));
        }

        if let Some(head) = self.log().remote_head()
            && spec.offset < self.local_start_offset().max(data.log_start_offset)
        {
            return self.begin_remote_read(&spec, head, data);
        }

        let until = match (spec.reader, spec.isolation) {
            (Reader::Replica { .. }, _) => {
                self.record_follower_fetch(&spec, data.log_start_offset)?;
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

    /// Records the position of a follower whose fetch offset is within this log, which starts at `own_start`.
    fn record_follower_fetch(&self, spec: &FetchSpec<'_>, own_start: i64) -> Result<(), ReadError> {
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

        // The error makes it copy the log again. Until then it must neither lead nor delay acknowledgements.
        if self.must_copy_history(id, log_start, own_start) {
            if self.progress().expel_replica(id, &cx) {
                shared.isr.push(self.key());
            }
            return Err(ReadError::OutOfRange {
                offset: spec.offset,
                log_start: own_start,
                end: self.log_end_offset(),
            });
        }

        let position = FollowerPosition { id, broker_epoch, end: spec.offset, log_start, subscriber };
        if self.progress().replica_fetched(position, &cx) {
            shared.isr.push(self.key());
        }
        Ok(())
    }

    /// Whether a follower whose log ends in `last_epoch` had the records of this log below its `log_start`.
    fn shares_history_below(&self, log_start: i64, follower: NodeId, last_epoch: i32) -> bool {
        if last_epoch < 0 {
            return self.is_in_isr_or_elr(follower);
        }

        let found = self.log().try_end_offset_for_epoch(self.led_epoch(), last_epoch);
        found.is_some_and(|found| found.epoch == last_epoch && found.end >= log_start)
    }

    /// Whether an earlier leader has deleted this log's records below the `log_start` of an empty follower. An ISR or
    /// ELR member must then keep its log end offset, or it would reuse offsets as the next leader.
    fn may_keep_start(&self, follower: NodeId, log_start: i64) -> bool {
        self.is_in_isr_or_elr(follower) && log_start <= self.epoch_start()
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
        if found.epoch < spec.last_fetched_epoch || found.end < spec.offset {
            return Ok(Some(Divergence::At(found)));
        }

        // The error makes it discard its log, and with it the producer state of batches that were never committed.
        if self.may_diverge_below_start(spec, found) {
            return Err(ReadError::OutOfRange {
                offset: spec.offset,
                log_start: found.end,
                end: self.log_end_offset(),
            });
        }
        Ok(Some(Divergence::None))
    }

    /// Whether a follower's log ends at the log start offset, in an epoch whose real end this log has deleted. `found`
    /// is the end that this log reports for that epoch.
    fn may_diverge_below_start(&self, spec: &FetchSpec<'_>, found: EpochEnd) -> bool {
        let Reader::Replica { id, log_start, .. } = spec.reader else { return false };
        if found.end != spec.offset || found.end != self.log_start_offset() || found.epoch == self.led_epoch() {
            return false;
        }

        // A follower adopts a log start offset only after this check, unless the bucket sets it.
        let is_unchecked = log_start < spec.offset || self.log().remote_head().is_some();
        // The followers of earlier releases would retry for ever.
        let can_discard = self.shared().image().level(MILLRACE_VERSION) >= LINKS;

        is_unchecked && can_discard && !self.is_in_isr_or_elr(id)
    }

    fn is_in_isr_or_elr(&self, follower: NodeId) -> bool {
        let image = self.shared().image();
        let known = image.partition_by_id(self.key());

        known.is_some_and(|known| known.isr.contains(&follower) || known.elr.contains(&follower))
    }

    /// The current epoch on a leader, −1 on a follower. Until it has a batch, it starts at the log end offset.
    pub(crate) fn led_epoch(&self) -> i32 {
        // Load the epoch first, to match the order in `Partition::apply`; the result is then an epoch that this broker
        // led.
        let epoch = self.leader_epoch();
        if self.is_leader() { epoch } else { -1 }
    }

    /// The latest leader epoch that may have begun with an unclean election.
    pub fn unclean_epoch(&self) -> i32 {
        self.locked_state().unclean_epoch
    }

    /// A rollback may lie between any lower leader epoch and the current one.
    pub fn history_start(&self) -> i32 {
        self.shared().image().partition_by_id(self.key()).map_or(i32::MIN, |known| known.history_start())
    }

    /// The epochs of this log and that of its leader, ascending.
    pub async fn epoch_starts(&self) -> Result<Vec<EpochStart>, ReadError> {
        self.read_led_epochs(-1, |log| log.epoch_starts()).await
    }

    /// The end offset of `epoch` in this log; (−1, −1) if unknown.
    pub async fn end_offset_for_epoch(&self, current_leader_epoch: i32, epoch: i32) -> Result<EpochEnd, ReadError> {
        self.read_led_epochs(current_leader_epoch, move |log| log.end_offset_for_epoch(epoch)).await
    }

    async fn read_led_epochs<T: Send + 'static>(
        &self,
        current_leader_epoch: i32,
        read: impl FnOnce(&PartitionLog) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ReadError> {
        self.check_leader(current_leader_epoch)?;
        let log = self.log().clone();
        let current = self.led_epoch();
        let found = run_blocking(move || {
            log.assign_epoch(current)?;
            Ok(read(&log)?)
        })
        .await?;

        // A replica that has just lost leadership may no longer know its last epoch, which the client would take for
        // data loss.
        if current < 0 || self.led_epoch() != current {
            return Err(ReadError::NotLeader);
        }
        Ok(found)
    }

    /// The active producers, sorted by id.
    pub async fn producers(&self) -> Result<Vec<ProducerInfo>, ReadError> {
        let log = self.log().clone();
        let producers = run_blocking(move || Ok(log.producers()?)).await?;
        Ok(producers.into_iter().map(|(id, producer)| ProducerInfo::new(id, &producer)).collect())
    }
}

impl DelayedFetches for Progress {
    fn wake(&self) {
        self.wake_fetches();
    }
}

enum ReadStep {
    Done(FetchData),
    Disk(FetchData, ReadSpec),
    /// The result of a read from the bucket, with its aborted transactions.
    Remote(FetchData),
    /// No record exists before this offset.
    SkipTo(i64),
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
