//! The local replica of a partition: its role, leader epoch and leader appends.

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::BytesMut;
use millrace_log::{Incoming, LeaderAppend, LogDir, Origin, PartitionKey, PartitionLog, Producer};
use millrace_metadata::{DirId, NodeId, TopicId};
use millrace_store::{KvBatch, StoreError};
use parking_lot::{RwLock, RwLockReadGuard};

use crate::error::{AppendError, CommitError, ReadError};
use crate::high_watermark::{AckLevel, LogObserver, Progress, Role};
use crate::idle_partitions::{IdlePartitions, IdleWatch};
use crate::isr::ReadReplica;
use crate::purgatory::{Accepted, Acknowledgement, DelayedFetch};
use crate::shared::Shared;
use crate::state::{PartitionState, Writer};
use crate::topic_stats::HostedTopic;

/// Parameters of a leader append.
#[derive(Debug, Clone, Copy)]
pub struct AppendCx {
    /// −1, 0 or 1.
    pub acks: i16,
    pub origin: Origin,
    /// Produce version; `i16::MAX` for the broker's own batches.
    pub api_version: i16,
    pub now_ms: i64,
    /// An earlier batch of this producer was rejected and has not been retried yet.
    pub after_gap: bool,
    /// Rejects the batch unless the partition has this leader epoch.
    pub leader_epoch: Option<i32>,
}

/// A replica of one partition on this broker.
pub struct Partition {
    topic: Arc<HostedTopic>,
    topic_id: TopicId,
    index: i32,
    log: Arc<PartitionLog>,
    progress: Arc<Progress>,
    leading: AtomicBool,
    /// The replica has been in the ISR since the broker started and since the last rollback, so the ELR is right about it.
    was_in_sync: AtomicBool,
    /// This leader needs the controller's confirmation before it commits a new record.
    is_provisional: AtomicBool,
    /// This leader has records beyond its commit limit.
    needs_confirmation: AtomicBool,
    leader_epoch: AtomicI32,
    /// The first epoch of this broker's uninterrupted leadership. The epoch can also increase without a leader change.
    led_since: AtomicI32,
    /// Read-locked by appends and truncations, so that the role cannot change during them.
    state: RwLock<PartitionState>,
    observer: ArcSwap<LogObserver>,
    shared: Arc<Shared>,
    /// The last checkpointed high watermark, −1 if there is none for the current log location.
    checkpointed: AtomicI64,
}

/// The state of an idempotent producer (DescribeProducers).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerInfo {
    pub id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    /// Timestamp of its last batch or marker, in ms since 1970.
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, −1 if there is none.
    pub txn_start_offset: i64,
}

impl ProducerInfo {
    pub(crate) fn new(id: i64, producer: &Producer) -> ProducerInfo {
        ProducerInfo {
            id,
            epoch: producer.epoch,
            last_sequence: producer.last_sequence(),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            txn_start_offset: producer.txn_first_offset,
        }
    }
}

/// An opened log and the objects that track it.
pub(crate) struct OpenLog {
    pub log: Arc<PartitionLog>,
    pub progress: Arc<Progress>,
    pub observer: Arc<LogObserver>,
    pub shared: Arc<Shared>,
}

impl Partition {
    pub(crate) fn new(topic: Arc<HostedTopic>, topic_id: TopicId, index: i32, open: OpenLog) -> Partition {
        Partition {
            topic,
            topic_id,
            index,
            log: open.log,
            progress: open.progress,
            observer: ArcSwap::new(open.observer),
            leading: AtomicBool::new(false),
            was_in_sync: AtomicBool::new(false),
            is_provisional: AtomicBool::new(false),
            needs_confirmation: AtomicBool::new(false),
            leader_epoch: AtomicI32::new(-1),
            led_since: AtomicI32::new(-1),
            state: RwLock::new(PartitionState::none()),
            shared: open.shared,
            checkpointed: AtomicI64::new(-1),
        }
    }

    /// Applies the partition's metadata. Ignores older partition epochs.
    pub(crate) fn apply(&self, next: PartitionState) {
        let mut state = self.state.write();
        if next.partition_epoch < state.partition_epoch || *state == next {
            return;
        }
        let role = match next.leader {
            leader if leader == self.shared.node_id => Role::Leading,
            leader if leader < 0 => Role::Idle,
            _ => Role::Following,
        };
        if role == Role::Leading && !self.keeps_leading(next.leader_epoch) {
            self.led_since.store(next.leader_epoch, Ordering::Release);
        }
        let same_leader = (state.leader, state.leader_epoch) == (next.leader, next.leader_epoch);
        // Lock-free readers load the epoch first. Clear the flag before publishing the epoch, so that this broker never
        // appears to lead in another broker's epoch.
        if role != Role::Leading {
            self.leading.store(false, Ordering::Release);
        }
        if next.leader >= 0 && next.leader != state.leader {
            self.shared.conflicts.resolve(&self.key());
        }
        if !same_leader {
            self.progress.begin_epoch(self.log.end());
            self.leader_epoch.store(next.leader_epoch, Ordering::Release);
        }

        let image = self.shared.image();
        let commit_limit = image.replica_logs(self.key()).commit_limit();
        let is_provisional = role == Role::Leading && commit_limit.is_some();
        self.is_provisional.store(is_provisional, Ordering::Release);
        self.needs_confirmation.fetch_and(is_provisional, Ordering::AcqRel);
        if commit_limit.is_some_and(|limit| self.log.end() > limit) {
            self.request_confirmation();
        }

        self.leading.store(role == Role::Leading, Ordering::Release);
        if role == Role::Leading {
            let needed = self.effective_min_isr(next.replicas.len());
            // After a takeover, the ELR may lack the end of the elected log although the ISR is large enough.
            let awaits_elr =
                commit_limit.is_some() && image.partition_by_id(self.key()).is_some_and(|known| !known.elr.is_empty());
            let commit_limit = if awaits_elr { Some(0) } else { commit_limit };
            self.progress.make_leader(self.shared.node_id, &next, needed, commit_limit, self.shared.now_ms());
        } else if !same_leader || self.progress.role() != role {
            self.progress.step_down(role);
        }
        self.log.set_out_of_sync(role == Role::Following && !next.isr.contains(&self.shared.node_id));
        if next.isr.contains(&self.shared.node_id) && self.shared.may_lead() {
            self.was_in_sync.store(true, Ordering::Relaxed);
        } else if state.leader_epoch < self.history_start() {
            self.was_in_sync.store(false, Ordering::Relaxed);
        }
        *state = next;
    }

    /// Whether leading at `leader_epoch` continues this leadership. With more than one new epoch, another broker may
    /// have led in between.
    pub(crate) fn keeps_leading(&self, leader_epoch: i32) -> bool {
        self.is_leader() && leader_epoch <= self.leader_epoch() + 1
    }

    /// Asks the controller to confirm this leader, if it is provisional.
    pub(crate) fn request_confirmation(&self) {
        if self.is_provisional.load(Ordering::Acquire) && !self.needs_confirmation.swap(true, Ordering::AcqRel) {
            self.shared.report_due.notify_one();
        }
    }

    pub(crate) fn needs_confirmation(&self) -> bool {
        self.needs_confirmation.load(Ordering::Acquire)
    }

    pub(crate) fn was_in_sync(&self) -> bool {
        self.was_in_sync.load(Ordering::Relaxed)
    }

    /// Whether `replica` is outside the ISR; false if the state is locked.
    pub(crate) fn is_out_of_sync(&self, replica: NodeId) -> bool {
        self.state.try_read().is_some_and(|state| !state.isr.contains(&replica))
    }

    /// Applies a possible change of `min.insync.replicas`.
    pub(crate) fn reconfigured(&self) {
        let state = self.state.write();
        if self.is_leader() {
            self.progress.set_min_isr(self.effective_min_isr(state.replicas.len()));
        }
    }

    /// Whether the ISR satisfies `min.insync.replicas`, so that acks=all is accepted.
    pub fn has_min_isr(&self) -> bool {
        let state = self.state.read();
        state.isr.len() >= self.effective_min_isr(state.replicas.len())
    }

    /// `min.insync.replicas`, capped at the number of replicas (`Partition.effectiveMinIsr`).
    fn effective_min_isr(&self, replicas: usize) -> usize {
        usize::try_from(self.log.config().min_insync_replicas).unwrap_or(1).min(replicas)
    }

    /// Stops serving appends and reads, and fails all waits.
    pub(crate) fn close(&self) {
        let state = self.state.write();
        self.leading.store(false, Ordering::Release);
        self.progress.step_down(Role::Idle);
        self.shared.conflicts.resolve(&self.key());
        drop(state);
    }

    pub fn topic(&self) -> &Arc<str> {
        self.topic.name()
    }
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }
    pub fn index(&self) -> i32 {
        self.index
    }
    pub fn is_leader(&self) -> bool {
        self.leading.load(Ordering::Acquire)
    }
    /// Leader epoch of the partition, as this broker knows it.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch.load(Ordering::Acquire)
    }
    pub fn state(&self) -> PartitionState {
        self.state.read().clone()
    }

    /// Whether all replicas are in the ISR, and so have every committed record.
    pub fn is_fully_replicated(&self) -> bool {
        let state = self.state.read();
        state.replicas.iter().all(|id| state.isr.contains(id))
    }

    pub(crate) fn locked_state(&self) -> RwLockReadGuard<'_, PartitionState> {
        self.state.read()
    }
    /// Whether the partition belongs to a copy that is not promoted.
    pub fn is_read_only(&self) -> bool {
        self.state.read().writer != Writer::Clients
    }

    pub(crate) fn hosted_topic(&self) -> &HostedTopic {
        &self.topic
    }

    /// Whether this replica follows another broker.
    pub fn is_follower(&self) -> bool {
        self.progress.role() == Role::Following
    }
    /// One past the last durable offset of this replica.
    pub fn durable_end_offset(&self) -> i64 {
        self.progress.durable_end()
    }
    /// One past the last committed offset: consumers read below it.
    pub fn high_watermark(&self) -> i64 {
        self.progress.high_watermark()
    }
    /// `read_committed` consumers read below this offset. It is the log start offset until the log's state is loaded.
    pub fn last_stable_offset(&self) -> i64 {
        self.log.last_stable_offset(self.high_watermark()).unwrap_or_else(|| self.log_start_offset())
    }
    pub fn log_start_offset(&self) -> i64 {
        self.log.logical_start()
    }

    /// Records below this offset are only in the bucket.
    pub fn local_start_offset(&self) -> i64 {
        self.log.log_start()
    }
    /// One past the last appended offset, durable or not.
    pub fn log_end_offset(&self) -> i64 {
        self.log.end()
    }
    /// Bytes of the stored batches.
    pub fn size_bytes(&self) -> u64 {
        self.log.bounds().bytes
    }
    /// Id and path of the directory that holds the log.
    pub fn dir(&self) -> (DirId, PathBuf) {
        let location = self.log.location();
        (location.dir.id(), location.dir.path().clone())
    }
    pub(crate) fn log_dir(&self) -> Arc<LogDir> {
        self.log.location().dir.clone()
    }
    /// The storage failure that stopped writes, if any.
    pub fn failure(&self) -> Option<StoreError> {
        self.progress.failure()
    }
    /// The underlying log, for inspection. Writes must go through the partition.
    pub fn log(&self) -> &Arc<PartitionLog> {
        &self.log
    }
    pub(crate) fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }
    pub fn key(&self) -> PartitionKey {
        (self.topic_id, self.index)
    }
    pub(crate) fn epoch_start(&self) -> i64 {
        self.progress.epoch_start()
    }

    /// Fails unless this broker is the leader at the client's `epoch`; −1 is not checked. Also fails after a storage
    /// failure: stored records may be readable, but a client that waits for more must get an error.
    pub(crate) fn check_leader(&self, epoch: i32) -> Result<(), ReadError> {
        self.check_epoch(epoch)?;
        if self.is_leader() { Ok(()) } else { Err(ReadError::NotLeader) }
    }

    /// As [`Partition::check_leader`], for reads that a follower may serve.
    pub(crate) fn check_replica(&self, epoch: i32) -> Result<(), ReadError> {
        self.check_epoch(epoch)?;
        if self.progress.role() == Role::Idle { Err(ReadError::NotLeader) } else { Ok(()) }
    }

    fn check_epoch(&self, epoch: i32) -> Result<(), ReadError> {
        if let Some(error) = self.progress.failure() {
            return Err(ReadError::Storage(error));
        }
        let current = self.leader_epoch();
        if epoch != -1 && epoch < current {
            return Err(ReadError::FencedEpoch { current });
        }
        if epoch > current {
            return Err(ReadError::UnknownEpoch { current });
        }
        Ok(())
    }

    /// Validates a batch, assigns its offsets and queues it, in call order. Returns before it is durable, with the
    /// pending acknowledgement.
    pub fn append_as_leader(&self, records: impl Into<Incoming>, cx: AppendCx) -> Result<Accepted, AppendError> {
        self.append_at(None, records, cx)
    }

    /// The first epoch of this broker's uninterrupted leadership; `None` if it is not the leader.
    pub fn led_since(&self) -> Option<i32> {
        // `apply` writes both atomics under this lock, so they belong to the same leadership.
        let _state = self.state.read();
        if self.is_leader() { Some(self.led_since.load(Ordering::Acquire)) } else { None }
    }

    /// As [`Partition::append_as_leader`], but fails unless `since` is `None` or equals [`Partition::led_since`].
    pub fn append_at(
        &self,
        since: Option<i32>,
        records: impl Into<Incoming>,
        cx: AppendCx,
    ) -> Result<Accepted, AppendError> {
        let records = records.into();

        // The lock keeps leadership fixed from the check until the wait is registered.
        let state = self.state.read();
        if !self.is_leader() || since.is_some_and(|since| since != self.led_since.load(Ordering::Acquire)) {
            return Err(AppendError::NotLeader);
        }
        if cx.leader_epoch.is_some_and(|epoch| epoch != state.leader_epoch) || self.progress.is_resigning() {
            return Err(AppendError::NotLeader);
        }
        // A stopping broker's last snapshot would lack the batch. It waits for transactions, so they must be able to end.
        let is_closing = state.isr.len() == 1 && self.shared().pending.is_stopping.load(Ordering::Relaxed);
        if is_closing && cx.origin == Origin::Client && !is_transactional(&records) {
            return Err(AppendError::NotLeader);
        }
        if state.writer != Writer::Clients {
            return Err(AppendError::ReadOnly);
        }
        if let Some(error) = self.progress.failure() {
            return Err(millrace_log::AppendError::Storage(error).into());
        }

        if cx.acks == -1 {
            let in_sync = state.isr.len();
            let needed = self.effective_min_isr(state.replicas.len());
            if in_sync < needed {
                return Err(AppendError::NotEnoughReplicas { in_sync, needed });
            }
        }

        let level = if cx.acks == -1 { AckLevel::Committed } else { AckLevel::Written };
        let AppendCx { origin, api_version, now_ms, after_gap, .. } = cx;
        let cx = LeaderAppend { origin, api_version, now_ms, leader_epoch: state.leader_epoch, after_gap };
        if state.replicas.len() > 1 {
            self.log.journal_high_watermark(self.high_watermark());
        }

        let appended = self.log.append_as_leader(records, cx)?;
        self.request_confirmation();
        if appended.bytes > 0 {
            self.topic.appended(appended.bytes, appended.last_offset + 1 - appended.base_offset);
        }
        if origin == Origin::Coordinator {
            // Also forgets the transactions that have become stable, in case nobody reads this partition.
            self.last_stable_offset();
        }

        let wait = self.progress.accepted(appended.last_offset + 1, appended.bytes as u64, level);
        Ok(Accepted { appended, ack: Acknowledgement { wait } })
    }

    /// The log end offset, once the appends that have begun are done.
    pub(crate) fn end_after_appends(&self) -> i64 {
        let _no_append = self.state.write();
        self.log_end_offset()
    }

    /// Validates a batch that was returned in [`millrace_log::AppendError::NeedsBlockingValidation`], for a second call of
    /// [`Partition::append_as_leader`]. Holds no lock.
    pub fn check(&self, records: BytesMut, cx: AppendCx) -> Result<Incoming, AppendError> {
        let AppendCx { origin, api_version, now_ms, after_gap, .. } = cx;
        let leader_epoch = self.leader_epoch();
        Ok(self.log.check(records, LeaderAppend { origin, api_version, now_ms, leader_epoch, after_gap })?)
    }

    /// Resolves when all offsets up to `last_offset` are committed, regardless of which leader wrote them. For a
    /// specific batch, use its [`Acknowledgement`].
    pub fn committed(
        &self,
        last_offset: i64,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), CommitError>> + Send + use<> {
        let ack = Acknowledgement { wait: self.progress.wait(AckLevel::Committed, last_offset + 1) };
        async move { ack.within(timeout).await }
    }

    /// Resolves when all offsets below `end` are durable in the local log, as leader or follower.
    pub(crate) fn stored(&self, end: i64) -> impl Future<Output = Result<(), CommitError>> + Send + use<> {
        let wait = self.progress.wait(AckLevel::Stored, end);
        async move {
            match wait? {
                None => Ok(()),
                Some(wait) => wait.wait().await,
            }
        }
    }

    /// Counts a consumer fetch that returned `bytes` of records.
    pub fn count_fetch(&self, bytes: usize) {
        self.topic.fetches.fetch_add(1, Ordering::Relaxed);
        if bytes > 0 {
            self.topic.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    pub fn count_failed_produce(&self) {
        self.topic.failed_produce.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_failed_fetch(&self) {
        self.topic.failed_fetch.fetch_add(1, Ordering::Relaxed);
    }

    /// Registers a delayed fetch; `seen` comes from the [`crate::FetchData`] that had too few bytes. A leader change or
    /// storage failure also wakes it.
    pub fn watch(&self, waiter: &Arc<DelayedFetch>, seen: u64) {
        self.progress.watch(waiter, seen);
    }

    /// Reports the next change to a fetch session, whose read found nothing but these offsets.
    pub fn watch_idle(
        &self,
        session: &Arc<IdlePartitions>,
        slot: u32,
        high_watermark: i64,
        log_start: i64,
    ) -> Arc<IdleWatch> {
        let watch = IdleWatch::new(session.clone(), slot);
        self.progress.watch_idle(&watch);
        if self.high_watermark() != high_watermark || self.log_start_offset() != log_start {
            watch.changed(0);
        }
        watch
    }

    /// In-sync followers that can serve `offset` to a consumer; empty unless this broker is the leader.
    pub fn read_replicas(&self, offset: i64) -> Vec<ReadReplica> {
        self.progress.with_isr_tracker(|tracker, _| tracker.read_replicas(offset)).unwrap_or_default()
    }

    /// Estimates the committed bytes at or after `offset`. Zero exactly if there are none.
    pub fn readable_bytes_from(&self, offset: i64) -> u64 {
        let ahead = self.high_watermark() - offset;
        if ahead <= 0 {
            return 0;
        }
        let bounds = self.log.bounds();
        if offset < bounds.log_start
            && let Some(head) = self.log.remote_head()
        {
            return head.bytes.max(1);
        }

        let offsets = (bounds.end - bounds.log_start).max(1);
        let share = u128::from(bounds.bytes) * ahead as u128 / offsets as u128;
        u64::try_from(share).unwrap_or(u64::MAX).clamp(1, bounds.bytes.max(1))
    }

    /// Whether this leader's high watermark has reached the start of its epoch. Until then it may be lower than one
    /// that clients saw from an earlier leader.
    pub fn is_high_watermark_current(&self) -> bool {
        self.is_leader() && self.high_watermark() >= self.epoch_start()
    }

    /// Smallest log start offset among live replicas, −1 until each has reported its own
    /// (`Partition.lowWatermarkIfLeader`).
    pub fn low_watermark(&self) -> i64 {
        let own = self.log_start_offset();
        let brokers = self.shared.brokers();
        self.progress.with_isr_tracker(|tracker, _| tracker.lowest_log_start(&brokers)).map_or(own, |low| low.min(own))
    }

    /// Resolves when every live replica's log start offset is at least `start` (`DelayedDeleteRecords.scala`).
    pub async fn wait_for_low_watermark(&self, start: i64, timeout: Duration) -> Result<(), CommitError> {
        let followers = self.progress.wait_for_low_watermark(start, &self.shared.brokers())?;
        let everywhere = async {
            if let Some(followers) = followers {
                followers.wait().await?;
            }
            self.wait_for_reported_start(start).await
        };
        tokio::time::timeout(timeout, everywhere).await.unwrap_or(Err(CommitError::TimedOut))
    }

    /// Adds a high watermark checkpoint to `out` if it changed. A single replica needs none: its high watermark is its
    /// durable end offset.
    pub(crate) fn checkpoint_high_watermark(&self, dir: &Arc<LogDir>, out: &mut KvBatch) -> bool {
        let high_watermark = self.high_watermark();
        if self.state.read().replicas.len() <= 1
            || self.checkpointed.swap(high_watermark, Ordering::AcqRel) == high_watermark
        {
            return false;
        }

        let checkpointed = self.log.checkpoint_high_watermark(dir, out, high_watermark);
        if !checkpointed {
            // The log has just moved to another directory.
            self.checkpointed.store(-1, Ordering::Release);
        }
        checkpointed
    }

    /// Replaces the observer that reports the log's progress, and mutes the old one.
    pub(crate) fn set_observer(&self, observer: Arc<LogObserver>) {
        let before = self.observer.swap(observer.clone());
        before.mute();
        // The new location needs its own checkpoint.
        self.checkpointed.store(-1, Ordering::Release);
        observer.activate(&self.log);
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition").field("topic", self.topic()).field("index", &self.index).finish_non_exhaustive()
    }
}

fn is_transactional(records: &Incoming) -> bool {
    let (Incoming::Raw(bytes) | Incoming::Checked(bytes, _) | Incoming::Guarded(bytes, ..) | Incoming::At(bytes, ..)) =
        records;
    millrace_records::BatchView::new(bytes).is_some_and(|batch| batch.is_transactional())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_partition_is_small() {
        // Each size, plus the two counters of an `Arc`, must stay in its allocator size class: a broker has thousands.
        const COUNTERS: usize = 2 * size_of::<usize>();
        assert!(size_of::<Partition>() + COUNTERS <= 160, "{}", size_of::<Partition>());
        assert!(size_of::<Progress>() + COUNTERS <= 112, "{}", size_of::<Progress>());
        assert!(size_of::<PartitionLog>() + COUNTERS <= 80, "{}", size_of::<PartitionLog>());
        assert!(size_of::<LogObserver>() + COUNTERS <= 48, "{}", size_of::<LogObserver>());
    }
}
