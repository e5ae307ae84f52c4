//! A replica fetcher as a state machine without network I/O: it builds Fetch requests for one leader and applies the
//! responses. The caller sends them (`AbstractFetcherThread.scala`; incremental fetch sessions, KIP-227).
//!
//! ```text
//! loop { synced().await; match request(now) { Some(r) => send → response(now, …) or failed(now); None => woken().await } }
//! ```
//!
//! One request is in flight at a time. The next one waits until the previous response's records are durable, because a
//! fetch offset tells the leader exactly that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_log::PartitionKey;
use millrace_metadata::{ErrorCode, NodeId};
use millrace_store::{PlogId, ReturningWriter};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::fetch_messages::{ReplicaFetch, ReplicaFetchPartition, ReplicaFetched};
use crate::fetch_mode::{FetchMode, Outcome};
use crate::follower::{FollowError, FollowerEnd};
use crate::partition::Partition;
use crate::shared::Shared;

/// Initial backoff after a failed fetch; it doubles up to `replica.fetch.backoff.ms`. It is short because the usual
/// cause is a new leader that has not applied its election yet.
const INITIAL_BACKOFF_MS: i64 = 10;

/// Errors are normal while leadership moves. They are logged after this many in a row, and again as often.
const WARN_EVERY: u32 = 30;

/// How long a partition with a stalled disk may delay the fetcher's other partitions.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// One fetch session with one leader broker.
pub struct Fetcher {
    leader: NodeId,
    id: usize,
    shared: Arc<Shared>,
    inner: Mutex<Inner>,
    assigned: Notify,
    writer: Arc<ReturningWriter>,
}

#[derive(Default)]
struct Inner {
    following: BTreeMap<PartitionKey, FetchState>,
    /// Partitions to include in the next request.
    due: BTreeSet<PartitionKey>,
    forgotten: BTreeSet<PartitionKey>,
    /// Paused partitions by resume time, in monotonic ms.
    paused: BTreeSet<(i64, PartitionKey)>,
    /// Partitions that may have appends that are not durable yet.
    unsynced: Vec<PartitionKey>,
    /// The leader's session state is unreliable, so the next request must be a full one.
    full: bool,
}

/// The fetch state of one partition.
struct FetchState {
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// The local log end offset.
    offset: i64,
    last_epoch: i32,
    /// The log start offset of the last request.
    reported_start: i64,
    /// The leader's session contains this partition.
    in_session: bool,
    paused_until: Option<i64>,
    failures: u32,
    committed: Option<i64>,
    mode: FetchMode,
    /// A log that must be copied again.
    damaged: Option<PlogId>,
}

impl Inner {
    fn pause(&mut self, key: PartitionKey, now_ms: i64, max_backoff_ms: i64) {
        if self.following.get(&key).is_some_and(|following| following.partition.failure().is_some()) {
            // Its directory stays offline until a restart.
            return self.remove(&key);
        }
        let Some(following) = self.following.get_mut(&key) else {
            return;
        };
        let pause = INITIAL_BACKOFF_MS.saturating_mul(1 << following.failures.min(16)).min(max_backoff_ms.max(1));
        following.failures += 1;
        self.pause_until(key, now_ms + pause);
    }

    fn pause_until(&mut self, key: PartitionKey, until_ms: i64) {
        let Some(following) = self.following.get_mut(&key) else {
            return;
        };
        if let Some(before) = following.paused_until.replace(until_ms) {
            self.paused.remove(&(before, key));
        }
        self.paused.insert((until_ms, key));
        self.due.remove(&key);
        if std::mem::take(&mut following.in_session) {
            self.forgotten.insert(key);
        }
    }

    /// Resumes partitions whose pause has ended. One that is still not synced pauses again, so that it delays no
    /// others.
    fn resume_paused(&mut self, now_ms: i64, max_backoff_ms: i64) {
        while let Some((until, key)) = self.paused.first().copied()
            && until <= now_ms
        {
            self.paused.pop_first();
            let Some(following) = self.following.get_mut(&key) else { continue };
            following.paused_until = None;
            if following.is_synced() {
                self.due.insert(key);
            } else {
                self.pause(key, now_ms, max_backoff_ms);
            }
        }
    }

    fn remove(&mut self, key: &PartitionKey) {
        if let Some(before) = self.following.remove(key) {
            self.due.remove(key);
            if let Some(until) = before.paused_until {
                self.paused.remove(&(until, *key));
            }
            if before.in_session {
                self.forgotten.insert(*key);
            }
        }
    }

    /// Prepares a full request.
    fn reset_session(&mut self) {
        self.full = false;
        for (key, following) in &mut self.following {
            following.in_session = false;
            if following.paused_until.is_none() {
                self.due.insert(*key);
            }
        }
    }

    /// Drops partitions that have become durable, and returns one that has not.
    fn first_unsynced(&mut self) -> Option<(Arc<Partition>, i64)> {
        while let Some(key) = self.unsynced.last() {
            if let Some(following) = self.following.get(key)
                && following.paused_until.is_none()
                && !following.is_synced()
            {
                return Some((following.partition.clone(), following.offset));
            }
            self.unsynced.pop();
        }
        None
    }
}

impl Fetcher {
    pub(crate) fn new(leader: NodeId, id: usize, shared: Arc<Shared>) -> Fetcher {
        let inner = Mutex::new(Inner { full: true, ..Inner::default() });
        Fetcher { leader, id, shared, inner, assigned: Notify::new(), writer: Arc::default() }
    }

    /// The broker that this fetcher fetches from.
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// Index among the fetchers for this leader, from 0.
    pub fn id(&self) -> usize {
        self.id
    }

    /// How many partitions it follows.
    pub fn len(&self) -> usize {
        self.inner.lock().following.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Follows `partition` at `leader_epoch` from `end` on.
    pub(crate) fn assign(&self, partition: Arc<Partition>, leader_epoch: i32, end: FollowerEnd, mode: FetchMode) {
        partition.progress().set_fetcher(self.writer.clone());

        let key = partition.key();
        let mut inner = self.inner.lock();
        inner.remove(&key);
        if partition.failure().is_some() {
            return;
        }

        inner.forgotten.remove(&key);
        let following = FetchState {
            partition,
            leader_epoch,
            offset: end.offset,
            last_epoch: end.epoch,
            reported_start: -1,
            in_session: false,
            paused_until: None,
            failures: 0,
            committed: None,
            mode,
            damaged: None,
        };

        inner.following.insert(key, following);
        inner.due.insert(key);
        inner.unsynced.push(key);
        drop(inner);
        self.assigned.notify_one();
    }

    /// Copies the partition again with the next request, unless `log` has been replaced by then.
    pub(crate) fn recopy(&self, key: PartitionKey, log: PlogId) {
        let mut inner = self.inner.lock();
        let Some(following) = inner.following.get_mut(&key) else { return };
        if following.damaged.replace(log) != Some(log) && following.paused_until.is_none() {
            inner.due.insert(key);
            self.assigned.notify_one();
        }
    }

    pub(crate) fn unassign(&self, key: &PartitionKey) {
        self.inner.lock().remove(key);
    }

    /// Whether all appended records are durable, so that the next request may be sent.
    pub fn is_synced(&self) -> bool {
        self.inner.lock().first_unsynced().is_none()
    }

    /// Whether a partition waits for the next request.
    pub fn has_due(&self) -> bool {
        !self.inner.lock().due.is_empty()
    }

    /// Resolves when [`Fetcher::is_synced`].
    pub async fn synced(&self) {
        loop {
            let Some((partition, offset)) = self.inner.lock().first_unsynced() else {
                return;
            };

            if !matches!(tokio::time::timeout(SYNC_TIMEOUT, partition.stored(offset)).await, Ok(Ok(()))) {
                // Its role changed or its storage failed, and it will be reassigned or removed. Or its disk has
                // stalled, which must not delay partitions in other directories.
                let now_ms = self.shared.now_ms();
                let max_backoff_ms = self.shared.settings().fetch_backoff_ms;
                let mut inner = self.inner.lock();
                inner.pause(partition.key(), now_ms, max_backoff_ms);
                while let Some((partition, _)) = inner.first_unsynced() {
                    inner.pause(partition.key(), now_ms, max_backoff_ms);
                }
            }
        }
    }

    /// Builds the next request; `None` if there is nothing to fetch now or [`Fetcher::is_synced`] is false. With
    /// `full`, and after a failure, it lists every partition; otherwise only those that differ from the leader's
    /// session, possibly none. `now_ms` is monotonic.
    pub fn request(&self, now_ms: i64, full: bool) -> Option<ReplicaFetch> {
        self.shared.advance_clock(now_ms);
        let (max_bytes, max_backoff_ms) = {
            let settings = self.shared.settings();
            (settings.fetch_max_bytes, settings.fetch_backoff_ms)
        };
        let mut inner = self.inner.lock();
        inner.resume_paused(now_ms, max_backoff_ms);
        if inner.first_unsynced().is_some() {
            return None;
        }

        if inner.following.len() == inner.paused.len() {
            inner.full = true;
            return None;
        }

        // Only a new session starts without the removed partitions.
        if full {
            inner.forgotten.clear();
        }
        if full || inner.full {
            inner.reset_session();
        }

        let mut request = ReplicaFetch::default();
        for key in std::mem::take(&mut inner.due) {
            let Some(following) = inner.following.get_mut(&key) else {
                continue;
            };
            // A fetch confirms that all lower offsets are durable, which a failed partition can never do again.
            if following.partition.failure().is_some() {
                inner.remove(&key);
                continue;
            }
            if following.partition.durable_end_offset() < following.offset {
                inner.due.insert(key);
                inner.unsynced.push(key);
                continue;
            }

            if let (FetchMode::Append, Some(log)) = (&following.mode, following.damaged)
                && log == following.partition.log().location().plog.id()
            {
                following.mode = FetchMode::Probe;
            }

            following.in_session = true;
            following.reported_start = following.partition.follower_start();
            request.partitions.push(following.fetch_position(key, max_bytes));
        }

        request.forgotten = std::mem::take(&mut inner.forgotten).into_iter().collect();
        // A partition that is re-added need not be removed first.
        request.forgotten.retain(|key| !inner.following.get(key).is_some_and(|following| following.in_session));
        Some(request)
    }

    /// Handles a failure of the whole request: all partitions back off, and the next request is a full one.
    pub fn failed(&self, now_ms: i64) {
        let max_backoff_ms = self.shared.settings().fetch_backoff_ms;
        let mut inner = self.inner.lock();
        let keys: Vec<PartitionKey> = inner.following.keys().copied().collect();
        for key in keys {
            inner.pause(key, now_ms, max_backoff_ms);
        }
        inner.full = true;
    }

    /// Cancels the in-flight request without a backoff. The caller must discard its response; the next request is a
    /// full one.
    pub fn cancel_request(&self) {
        self.inner.lock().full = true;
    }

    /// Pauses the partitions until `until_ms`, for replication throttling.
    pub fn throttle_until(&self, keys: &BTreeSet<PartitionKey>, until_ms: i64) {
        let mut inner = self.inner.lock();
        for key in keys.iter() {
            inner.pause_until(*key, until_ms);
        }
    }

    /// When the next pause ends, in monotonic ms.
    pub fn wake_at(&self) -> Option<i64> {
        self.inner.lock().paused.first().map(|(until, _)| *until)
    }

    /// Resolves when a partition was assigned since the last call. Only one task may wait at a time.
    pub async fn woken(&self) {
        self.assigned.notified().await;
    }

    /// Whether [`Fetcher::response`] may block on disk. Plain appends do not.
    pub fn may_block(&self, fetched: &ReplicaFetched) -> bool {
        let inner = self.inner.lock();
        fetched.partitions.iter().any(|response| {
            let following = inner.following.get(&(response.topic_id, response.index));
            let is_copying = following.is_some_and(|following| !matches!(following.mode, FetchMode::Append));
            let deletes =
                following.is_some_and(|following| response.log_start > following.partition.local_start_offset());
            is_copying || deletes || response.error != ErrorCode::None || response.diverging.is_some()
        })
    }

    /// Applies a response.
    pub fn response(&self, now_ms: i64, fetched: ReplicaFetched) {
        self.shared.advance_clock(now_ms);
        let mut trimmed_dirs = BTreeMap::new();
        for response in fetched.partitions {
            let key = (response.topic_id, response.index);
            let Some((partition, leader_epoch, mut mode)) = self.partition_in_session(&key) else {
                continue;
            };
            let deletes = response.log_start > partition.local_start_offset();
            if deletes {
                let dir = partition.log_dir();
                trimmed_dirs.insert(dir.id(), dir);
            }
            let outcome = mode.apply(&partition, leader_epoch, response);
            if deletes {
                partition.progress().log_start_moved();
            }
            self.record_outcome(now_ms, key, leader_epoch, mode, outcome);
        }
        self.writer.has_returned();

        // The next request confirms the new log start offsets. The replicas of a failed or full disk leave the ISR.
        for dir in trimmed_dirs.into_values() {
            drop(dir.store().and_then(|store| store.sync_unless_full()));
        }
    }

    /// The partition, its leader epoch and its mode, if its current assignment is in the leader's session.
    fn partition_in_session(&self, key: &PartitionKey) -> Option<(Arc<Partition>, i32, FetchMode)> {
        let inner = self.inner.lock();
        let following = inner.following.get(key).filter(|following| following.in_session)?;
        Some((following.partition.clone(), following.leader_epoch, following.mode.clone()))
    }

    fn record_outcome(
        &self,
        now_ms: i64,
        key: PartitionKey,
        leader_epoch: i32,
        mode: FetchMode,
        outcome: Result<Outcome, FollowError>,
    ) {
        let max_backoff_ms = self.shared.settings().fetch_backoff_ms;
        let mut inner = self.inner.lock();
        let Some(following) = inner.following.get_mut(&key).filter(|f| f.leader_epoch == leader_epoch) else {
            return;
        };

        following.mode = mode;
        match outcome {
            Ok(Outcome::Idle) => {
                following.failures = 0;
                if following.reported_start != following.partition.follower_start() {
                    inner.due.insert(key);
                }
            }
            Ok(Outcome::Moved(end)) => {
                following.failures = 0;
                following.committed = None;
                following.offset = end.offset;
                following.last_epoch = end.epoch;
                inner.due.insert(key);
                inner.unsynced.push(key);
            }
            Ok(Outcome::Retry(error)) => {
                if following.failures % WARN_EVERY == WARN_EVERY - 1 {
                    let topic = following.partition.topic();
                    let offset = following.offset;
                    tracing::warn!(%topic, partition = key.1, offset, leader = self.leader, ?error, "the leader keeps refusing a fetch");
                }
                inner.pause(key, now_ms, max_backoff_ms);
            }
            Ok(Outcome::AwaitsBucket) => {
                inner.remove(&key);
                self.shared.pending.request_rebuild(key, leader_epoch);
            }
            Err(FollowError::Stale) => inner.pause(key, now_ms, max_backoff_ms),
            Err(FollowError::LeaderLacksCommitted { to, .. }) => {
                following.committed = Some(to + 1);
                inner.pause(key, now_ms, max_backoff_ms);
            }
            Err(error) => {
                let topic = following.partition.topic().clone();
                let index = key.1;
                if following.failures.is_multiple_of(WARN_EVERY) {
                    tracing::warn!(%topic, partition = index, leader = self.leader, %error, "failed to apply a fetch response; retrying");
                }

                // Part of the response may have been appended.
                if let Ok(end) = following.partition.follower_end() {
                    following.offset = end.offset;
                    following.last_epoch = end.epoch;
                    inner.unsynced.push(key);
                }
                inner.pause(key, now_ms, max_backoff_ms);
            }
        }
    }
}

impl FetchState {
    /// Whether all appended records are durable. True for a failed partition, so that the fetcher does not wait for it.
    fn is_synced(&self) -> bool {
        self.partition.durable_end_offset() >= self.offset || self.partition.failure().is_some()
    }

    fn fetch_position(&self, key: PartitionKey, max_bytes: usize) -> ReplicaFetchPartition {
        self.mode.position(ReplicaFetchPartition {
            topic_id: key.0,
            topic: self.partition.topic().clone(),
            index: key.1,
            offset: self.offset,
            last_fetched_epoch: self.last_epoch,
            leader_epoch: self.leader_epoch,
            log_start: self.reported_start,
            max_bytes,
            committed: self.committed,
        })
    }
}

impl std::fmt::Debug for Fetcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fetcher").field("leader", &self.leader).field("id", &self.id).finish_non_exhaustive()
    }
}
