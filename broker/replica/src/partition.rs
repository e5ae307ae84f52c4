//! One partition as this broker holds it.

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
use crate::high_watermark::{Level, Progress, Reporter, Role};
use crate::isr::Holder;
use crate::purgatory::{Accepted, Acknowledgement, Waiter};
use crate::shared::Shared;
use crate::state::PartitionState;
use crate::topic_stats::HostedTopic;

/// Circumstances of an append.
#[derive(Debug, Clone, Copy)]
pub struct AppendCx {
    /// −1, 0 or 1.
    pub acks: i16,
    pub origin: Origin,
    /// Produce version; `i16::MAX` for the broker's own batches.
    pub api_version: i16,
    pub now_ms: i64,
    /// Whether a batch of the same producer before this one was refused and has not come again.
    pub after_gap: bool,
}

/// A replica of one partition on this broker.
pub struct Partition {
    topic: Arc<HostedTopic>,
    topic_id: TopicId,
    index: i32,
    log: Arc<PartitionLog>,
    progress: Arc<Progress>,
    leading: AtomicBool,
    leader_epoch: AtomicI32,
    /// The epoch since which this broker leads without interruption. A leader that keeps leading gets new epochs, too.
    led_since: AtomicI32,
    /// Held for reading by appends and truncations, so that roles do not change under them.
    state: RwLock<PartitionState>,
    reporter: ArcSwap<Reporter>,
    shared: Arc<Shared>,
    /// The high watermark that was noted last, −1 if none was in this place.
    noted: AtomicI64,
}

/// What is known of an idempotent producer (DescribeProducers).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerInfo {
    pub id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    /// Steady time, in ms.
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

/// A log with those who watch it.
pub(crate) struct OpenLog {
    pub log: Arc<PartitionLog>,
    pub progress: Arc<Progress>,
    pub reporter: Arc<Reporter>,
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
            reporter: ArcSwap::new(open.reporter),
            leading: AtomicBool::new(false),
            leader_epoch: AtomicI32::new(-1),
            led_since: AtomicI32::new(-1),
            state: RwLock::new(PartitionState::none()),
            shared: open.shared,
            noted: AtomicI64::new(-1),
        }
    }

    /// Takes in what the metadata says. Older partition epochs change nothing.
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
        // With more than one new epoch, another broker may have led in between.
        let goes_on = self.is_leader() && next.leader_epoch <= state.leader_epoch + 1;
        if role == Role::Leading && !goes_on {
            self.led_since.store(next.leader_epoch, Ordering::Release);
        }
        let same_leader = (state.leader, state.leader_epoch) == (next.leader, next.leader_epoch);
        // Readers look without the lock, first at the epoch: nobody may take this broker for the leader of an epoch that
        // another one leads.
        if role != Role::Leading {
            self.leading.store(false, Ordering::Release);
        }
        if next.leader >= 0 && next.leader != state.leader {
            self.shared.conflicts.resolve(&self.key());
        }
        if next.leader_epoch != state.leader_epoch {
            self.progress.begin_epoch(self.log.end());
            self.leader_epoch.store(next.leader_epoch, Ordering::Release);
        }
        self.leading.store(role == Role::Leading, Ordering::Release);
        if role == Role::Leading {
            let needed = self.min_in_sync(next.replicas.len());
            self.progress.lead(self.shared.node_id, &next, needed, self.shared.now_ms());
        } else if !same_leader || self.progress.role() != role {
            self.progress.step_down(role);
        }
        self.log.set_behind(role == Role::Following && !next.isr.contains(&self.shared.node_id));
        *state = next;
    }

    /// Whether `replica` is known not to be in sync; false if that cannot be told at once.
    pub(crate) fn lacks(&self, replica: NodeId) -> bool {
        self.state.try_read().is_some_and(|state| !state.isr.contains(&replica))
    }

    /// The settings changed: min.insync.replicas may have.
    pub(crate) fn reconfigured(&self) {
        let state = self.state.write();
        if self.is_leader() {
            self.progress.need(self.min_in_sync(state.replicas.len()));
        }
    }

    /// Whether acks=all is taken: `min.insync.replicas` are in sync.
    pub fn has_enough_in_sync(&self) -> bool {
        let state = self.state.read();
        state.isr.len() >= self.min_in_sync(state.replicas.len())
    }

    /// Replicas that must be in sync for acks=all: never more than there are (`Partition.effectiveMinIsr`).
    fn min_in_sync(&self, replicas: usize) -> usize {
        usize::try_from(self.log.config().min_insync_replicas).unwrap_or(1).min(replicas)
    }

    /// The topic is gone: nothing is taken or answered any more.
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
    pub(crate) fn locked_state(&self) -> RwLockReadGuard<'_, PartitionState> {
        self.state.read()
    }
    /// Another broker leads, and this replica follows it.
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
    /// First offset that a transaction may still change; the high watermark, as there are none.
    pub fn last_stable_offset(&self) -> i64 {
        self.progress.high_watermark()
    }
    pub fn log_start_offset(&self) -> i64 {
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
        let place = self.log.place();
        (place.dir.id(), place.dir.path().clone())
    }
    pub(crate) fn log_dir(&self) -> Arc<LogDir> {
        self.log.place().dir.clone()
    }
    /// Why the storage takes no more writes, if it does not.
    pub fn failure(&self) -> Option<StoreError> {
        self.progress.failure()
    }
    /// The log below: for those that look at a replica from outside. Whoever writes to it goes through the partition.
    pub fn log(&self) -> &Arc<PartitionLog> {
        &self.log
    }
    pub(crate) fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }
    pub(crate) fn key(&self) -> PartitionKey {
        (self.topic_id, self.index)
    }
    pub(crate) fn epoch_start(&self) -> i64 {
        self.progress.epoch_start()
    }

    /// Fails unless this broker leads at the epoch that the client knows; −1 is not checked. Fails as well when the
    /// storage has: what it holds could still be read, but a client that waits for more must be told.
    pub(crate) fn check_leader(&self, epoch: i32) -> Result<(), ReadError> {
        self.check_epoch(epoch)?;
        if self.is_leader() { Ok(()) } else { Err(ReadError::NotLeader) }
    }

    /// As [`Partition::check_leader`], for those whom a follower may serve as well.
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

    /// Validates a batch, gives it the next offsets and queues it. Returns before it is durable, with the wait for that.
    /// Calls are appended in the order in which they are made.
    pub fn append_as_leader(&self, records: impl Into<Incoming>, cx: AppendCx) -> Result<Accepted, AppendError> {
        self.append_at(None, records, cx)
    }

    /// The epoch since which this broker leads without interruption, if it does.
    pub fn led_since(&self) -> Option<i32> {
        let _state = self.state.read();
        self.is_leader().then(|| self.led_since.load(Ordering::Acquire))
    }

    /// As [`Partition::append_as_leader`], only if this broker has led without interruption since this epoch, or at any time
    /// if `None`.
    pub fn append_at(
        &self,
        since: Option<i32>,
        records: impl Into<Incoming>,
        cx: AppendCx,
    ) -> Result<Accepted, AppendError> {
        // Leadership cannot move between the check, the append and the beginning of the wait.
        let state = self.state.read();
        if !self.is_leader() || since.is_some_and(|since| since != self.led_since.load(Ordering::Acquire)) {
            return Err(AppendError::NotLeader);
        }
        if let Some(error) = self.progress.failure() {
            return Err(millrace_log::AppendError::Storage(error).into());
        }
        if cx.acks == -1 {
            let (in_sync, needed) = (state.isr.len(), self.min_in_sync(state.replicas.len()));
            if in_sync < needed {
                return Err(AppendError::NotEnoughReplicas { in_sync, needed });
            }
        }
        let level = if cx.acks == -1 { Level::Committed } else { Level::Written };
        let AppendCx { origin, api_version, now_ms, after_gap, .. } = cx;
        let cx = LeaderAppend { origin, api_version, now_ms, leader_epoch: state.leader_epoch, after_gap };
        let appended = self.log.append_as_leader(records, cx)?;
        if appended.bytes > 0 {
            self.topic.appended(appended.bytes, appended.last_offset + 1 - appended.base_offset);
        }
        let wait = self.progress.accepted(appended.last_offset + 1, appended.bytes as u64, level);
        Ok(Accepted { appended, ack: Acknowledgement { wait } })
    }

    /// Validates a batch that takes long ([`millrace_log::AppendError::TakesLong`]) ahead of
    /// [`Partition::append_as_leader`]. Holds nothing meanwhile.
    pub fn check(&self, records: BytesMut, cx: AppendCx) -> Result<Incoming, AppendError> {
        let AppendCx { origin, api_version, now_ms, after_gap, .. } = cx;
        let leader_epoch = self.leader_epoch();
        Ok(self.log.check(records, LeaderAppend { origin, api_version, now_ms, leader_epoch, after_gap })?)
    }

    /// Resolves when everything up to `last_offset` is committed, whoever wrote it. That a batch is, its own
    /// [`Acknowledgement`] tells.
    pub fn committed(
        &self,
        last_offset: i64,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), CommitError>> + Send + use<> {
        let ack = Acknowledgement { wait: self.progress.wait(Level::Committed, last_offset + 1) };
        async move { ack.within(timeout).await }
    }

    /// Resolves when everything below `end` is durable in this log, whoever leads.
    pub(crate) fn stored(&self, end: i64) -> impl Future<Output = Result<(), CommitError>> + Send + use<> {
        let wait = self.progress.wait(Level::Stored, end);
        async move {
            match wait? {
                None => Ok(()),
                Some(wait) => wait.wait().await,
            }
        }
    }

    /// A consumer asked for records, and is sent so many bytes of them.
    pub fn count_fetch(&self, bytes: usize) {
        self.topic.fetches.fetch_add(1, Ordering::Relaxed);
        if bytes > 0 {
            self.topic.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// A batch was not taken.
    pub fn count_failed_produce(&self) {
        self.topic.failed_produce.fetch_add(1, Ordering::Relaxed);
    }

    /// A read failed.
    pub fn count_failed_fetch(&self) {
        self.topic.failed_fetch.fetch_add(1, Ordering::Relaxed);
    }

    /// Registers a parked fetch; `seen` is that of the [`crate::FetchData`] that was not enough. Leadership that
    /// moves and storage that fails wake it too.
    pub fn watch(&self, waiter: &Arc<Waiter>, seen: u64) {
        self.progress.watch(waiter, seen);
    }

    /// Other replicas in sync that a consumer could read `offset` from; none unless this broker leads.
    pub fn holders(&self, offset: i64) -> Vec<Holder> {
        self.progress.with_remotes(|remotes, _| remotes.holders(offset)).unwrap_or_default()
    }

    /// Rough number of committed bytes at or after `offset`: exact in being zero or not.
    pub fn readable_bytes_from(&self, offset: i64) -> u64 {
        let ahead = self.high_watermark() - offset;
        if ahead <= 0 {
            return 0;
        }
        let bounds = self.log.bounds();
        let offsets = (bounds.end - bounds.log_start).max(1);
        let share = u128::from(bounds.bytes) * ahead as u128 / offsets as u128;
        u64::try_from(share).unwrap_or(u64::MAX).clamp(1, bounds.bytes.max(1))
    }

    /// Whether all that earlier leaders committed is known to be committed: until then the high watermark may stand below
    /// what clients have seen of it.
    pub fn is_settled(&self) -> bool {
        self.is_leader() && self.high_watermark() >= self.epoch_start()
    }

    /// Smallest log start of all live replicas, −1 while one has not told its own (`Partition.lowWatermarkIfLeader`).
    pub fn low_watermark(&self) -> i64 {
        let (own, brokers) = (self.log_start_offset(), self.shared.brokers());
        self.progress.with_remotes(|remotes, _| remotes.lowest_log_start(&brokers)).map_or(own, |low| low.min(own))
    }

    /// Resolves when the logs of all live replicas start at `start` or later (`DelayedDeleteRecords.scala`).
    pub async fn trimmed_everywhere(&self, start: i64, timeout: Duration) -> Result<(), CommitError> {
        let brokers = self.shared.brokers();
        match self.progress.wait_trimmed(start, &brokers)? {
            None => Ok(()),
            Some(wait) => wait.within(timeout).await,
        }
    }

    /// Adds a row with the high watermark if it moved; a partition without other replicas knows it anyway.
    pub(crate) fn note_high_watermark(&self, dir: &Arc<LogDir>, out: &mut KvBatch) -> bool {
        let high_watermark = self.high_watermark();
        if self.state.read().replicas.len() <= 1 || self.noted.swap(high_watermark, Ordering::AcqRel) == high_watermark
        {
            return false;
        }
        let noted = self.log.note_high_watermark(dir, out, high_watermark);
        if !noted {
            // It is just being moved.
            self.noted.store(-1, Ordering::Release);
        }
        noted
    }

    /// From now on `reporter` tells of the log's progress, and no other one.
    pub(crate) fn report_by(&self, reporter: Arc<Reporter>) {
        let before = self.reporter.swap(reporter.clone());
        before.mute();
        // It has to be noted again in the new place.
        self.noted.store(-1, Ordering::Release);
        reporter.activate(&self.log);
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition").field("topic", self.topic()).field("index", &self.index).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_partition_is_small() {
        // With the two counters of an `Arc`, what each of thousands of partitions takes of the allocator's size classes.
        const COUNTERS: usize = 2 * size_of::<usize>();
        assert!(size_of::<Partition>() + COUNTERS <= 160, "{}", size_of::<Partition>());
        assert!(size_of::<Progress>() + COUNTERS <= 112, "{}", size_of::<Progress>());
        assert!(size_of::<PartitionLog>() + COUNTERS <= 64, "{}", size_of::<PartitionLog>());
        assert!(size_of::<Reporter>() + COUNTERS <= 48, "{}", size_of::<Reporter>());
    }
}
