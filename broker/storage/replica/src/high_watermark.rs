//! Tracks a partition's durable end offset and high watermark, and completes the operations that wait for them. The
//! store's committer thread calls this code, so nothing here blocks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use millrace_log::{LogDir, PartitionLog};
use millrace_metadata::NodeId;
use millrace_store::{Observer, ReturningWriter, StoreError};
use parking_lot::Mutex;

use crate::change_feed::Change;
use crate::error::CommitError;
use crate::idle_partitions::IdleWatch;
use crate::isr::{FollowerPosition, InvalidFollower, IsrContext, IsrTracker, LeaderOffsets};
use crate::purgatory::{CommitWait, DelayedFetch, Watchers};
use crate::shared::Brokers;
use crate::state::PartitionState;

/// Uncommitted appends whose sizes are tracked individually; further ones are merged into the last entry.
const MAX_UNCOMMITTED: usize = 1024;

/// A registered wait; `None` if its condition already holds.
type PendingWait = Result<Option<Arc<CommitWait>>, CommitError>;

/// What a write waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckLevel {
    /// Durable in the leader's log (acks=1).
    Written,
    /// Below the high watermark (acks=all).
    Committed,
    /// Durable in the local log, as leader or follower.
    Stored,
}

/// The role of the local replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Role {
    /// Without a leader, or closed.
    #[default]
    Idle,
    Leading,
    Following,
}

/// The part of a partition that the committer thread touches.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// One past the last durable offset of the local log.
    durable: AtomicI64,
    high_watermark: AtomicI64,
    /// Log end offset at the start of the current leader epoch.
    epoch_start: AtomicI64,
    /// Total bytes that have become readable. Updated after `high_watermark`.
    readable: AtomicU64,
    /// Mirrors `state.failure` for lock-free reads.
    failed: AtomicBool,
    /// Mirrors `state.is_resigning` for lock-free reads.
    resigning: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    role: Role,
    /// A backup is taking its snapshots.
    is_paused: bool,
    /// This leader lacks committed records, so its successor will discard whatever it has appended.
    is_resigning: bool,
    /// The effective `min.insync.replicas`.
    min_isr: usize,
    failure: Option<Box<StoreError>>,
    /// Set only on a leader that has followers.
    tracker: Option<Box<IsrTracker>>,
    /// The fetcher that the partition was last assigned to.
    fetcher: Option<Arc<ReturningWriter>>,
    /// Allocated by the first append or wait, so thousands of idle partitions stay small.
    queues: Option<Box<Queues>>,
}

impl State {
    fn queues(&mut self) -> &mut Queues {
        self.queues.get_or_insert_default()
    }

    /// Whether the high watermark and all acknowledgements wait. Followers keep confirming what they have stored.
    fn is_paused_leader(&self) -> bool {
        (self.is_paused || self.is_resigning) && self.role == Role::Leading
    }

    /// Whether acks=1 waits too. A takeover would discard what a provisional leader has written.
    fn delays_written(&self) -> bool {
        self.is_paused_leader() || self.tracker.as_ref().is_some_and(|tracker| tracker.commit_limit.is_some())
    }

    /// Size of the committed ISR.
    fn isr_size(&self) -> usize {
        self.tracker.as_ref().map_or(1, |tracker| tracker.isr_size())
    }

    fn notify(&self, change: Change) {
        if let Some(tracker) = &self.tracker {
            tracker.notify_all(change);
        }
    }
}

/// A partition's uncommitted appends and delayed operations.
#[derive(Debug, Default)]
struct Queues {
    /// Appended and not committed: end offset and bytes, ascending.
    uncommitted: VecDeque<(i64, u64)>,
    /// Waits by target end offset, ascending.
    written: VecDeque<(i64, Arc<CommitWait>)>,
    committed: VecDeque<(i64, Arc<CommitWait>)>,
    /// DeleteRecords waits by the log start offset that all live replicas must reach, ascending.
    delete_records: VecDeque<(i64, Arc<CommitWait>)>,
    fetches: Watchers<DelayedFetch>,
    idle_sessions: Watchers<IdleWatch>,
}

impl Queues {
    fn wait(queue: &mut VecDeque<(i64, Arc<CommitWait>)>, target: i64) -> Arc<CommitWait> {
        let wait = Arc::new(CommitWait::default());
        let at = queue.partition_point(|(other, _)| *other <= target);
        queue.insert(at, (target, wait.clone()));
        wait
    }

    fn complete_up_to(queue: &mut VecDeque<(i64, Arc<CommitWait>)>, end: i64, completions: &mut Completions) {
        while queue.front().is_some_and(|(target, _)| *target <= end) {
            completions.commits.extend(queue.pop_front().map(|(_, wait)| (wait, Ok(()))));
        }
    }
}

/// Waits to resolve after the lock is released.
#[derive(Default)]
struct Completions {
    commits: Vec<(Arc<CommitWait>, Result<(), CommitError>)>,
}

impl Completions {
    fn run(self) {
        for (wait, result) in self.commits {
            wait.resolve(result);
        }
    }
}

impl Progress {
    pub(crate) fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Total bytes that have become readable. Read it before the matching high watermark.
    pub(crate) fn readable(&self) -> u64 {
        self.readable.load(Ordering::Acquire)
    }

    pub(crate) fn failure(&self) -> Option<StoreError> {
        if !self.failed.load(Ordering::Acquire) {
            return None;
        }
        self.state.lock().failure.as_deref().cloned()
    }

    pub(crate) fn durable_end(&self) -> i64 {
        self.durable.load(Ordering::Acquire)
    }

    pub(crate) fn epoch_start(&self) -> i64 {
        self.epoch_start.load(Ordering::Acquire)
    }

    pub(crate) fn begin_epoch(&self, end: i64) {
        self.epoch_start.store(end, Ordering::Release);
    }

    /// Raises the high watermark to the value checkpointed before a restart.
    pub(crate) fn restore_high_watermark(&self, high_watermark: i64) {
        self.high_watermark.fetch_max(high_watermark, Ordering::AcqRel);
    }

    /// Becomes leader, or applies a metadata change as leader. `min_isr` is the effective `min.insync.replicas`.
    pub(crate) fn make_leader(
        &self,
        node: NodeId,
        state: &PartitionState,
        min_isr: usize,
        commit_limit: Option<i64>,
        now_ms: i64,
    ) {
        let mut completions = Completions::default();
        let mut locked = self.state.lock();
        locked.role = Role::Leading;
        locked.min_isr = min_isr;
        let alone = state.replicas.len() <= 1 && state.isr.len() <= 1;
        match &mut locked.tracker {
            tracker if alone => *tracker = None,
            Some(tracker) => tracker.update(state, now_ms),
            None => locked.tracker = Some(Box::new(IsrTracker::new(node, state, now_ms))),
        }
        if let Some(tracker) = &mut locked.tracker {
            tracker.commit_limit = commit_limit;
        } else if let Some(queues) = &mut locked.queues {
            // No follower is left whose fetch would complete them.
            Queues::complete_up_to(&mut queues.delete_records, i64::MAX, &mut completions);
        }

        self.complete_written(&mut locked, &mut completions);
        self.advance(&mut locked, &mut completions);
        drop(locked);
        completions.run();
    }

    pub(crate) fn set_min_isr(&self, min_isr: usize) {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        state.min_isr = min_isr;
        self.advance(&mut state, &mut completions);
        drop(state);
        completions.run();
    }

    pub(crate) fn set_paused(&self, is_paused: bool) {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        state.is_paused = is_paused;
        self.complete_written(&mut state, &mut completions);
        self.advance(&mut state, &mut completions);
        drop(state);
        completions.run();
    }

    /// Acknowledges nothing more until the leadership ends. False, without effect, if a record at or above `end` may be
    /// committed. An earlier leader may have committed any record below the start of this epoch.
    pub(crate) fn stop_commits_by(&self, end: i64) -> bool {
        let mut state = self.state.lock();
        let is_in_time = self.high_watermark().max(self.epoch_start()) <= end;
        state.is_resigning |= is_in_time;
        self.resigning.store(state.is_resigning, Ordering::Release);
        is_in_time
    }

    pub(crate) fn is_resigning(&self) -> bool {
        self.resigning.load(Ordering::Acquire)
    }

    /// Gives up leadership and fails all waits with `NotLeader`.
    pub(crate) fn step_down(&self, role: Role) {
        self.fail_waits(CommitError::NotLeader, |state| {
            state.role = role;
            state.is_resigning = false;
            self.resigning.store(false, Ordering::Release);
            state.tracker = None;
        });
    }

    pub(crate) fn set_fetcher(&self, fetcher: Arc<ReturningWriter>) {
        self.state.lock().fetcher = Some(fetcher);
    }

    pub(crate) fn role(&self) -> Role {
        self.state.lock().role
    }

    /// Records a storage failure; this replica acknowledges nothing from now on.
    pub(crate) fn fail(&self, error: &StoreError) {
        self.fail_waits(CommitError::Storage, |state| {
            state.failure.get_or_insert_with(|| Box::new(error.clone()));
            self.failed.store(true, Ordering::Release);
            state.notify(Change::Urgent);
        });
    }

    fn fail_waits(&self, error: CommitError, change: impl FnOnce(&mut State)) {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        change(&mut state);

        let queues = state.queues.take().unwrap_or_default();
        drop(state);
        for (_, wait) in queues.written.into_iter().chain(queues.committed).chain(queues.delete_records) {
            completions.commits.push((wait, Err(error)));
        }
        completions.run();
        for fetch in queues.fetches.into_live() {
            fetch.fire();
        }
        for watch in queues.idle_sessions.into_live() {
            watch.interrupt();
        }
    }

    /// Records an append of `bytes` that ends at offset `end`.
    pub(crate) fn appended(&self, end: i64, bytes: u64) {
        self.track_append(&mut self.state.lock(), end, bytes);
    }

    /// Records a leader append and registers the wait for its acknowledgement. `bytes` is 0 for a duplicate.
    pub(crate) fn accepted(&self, end: i64, bytes: u64, level: AckLevel) -> PendingWait {
        let mut state = self.state.lock();
        debug_assert_eq!(state.role, Role::Leading, "leadership is fixed until an append has registered its wait");
        if bytes > 0 {
            self.track_append(&mut state, end, bytes);
        }
        self.begin_wait(&mut state, level, end)
    }

    fn track_append(&self, state: &mut State, end: i64, bytes: u64) {
        if let Some(tracker) = &state.tracker {
            tracker.notify_behind(end);
        }

        if end <= self.high_watermark() {
            // The committer thread has already committed this append.
            self.credit(state, bytes);
            return;
        }

        let uncommitted = &mut state.queues().uncommitted;
        if uncommitted.len() < MAX_UNCOMMITTED {
            uncommitted.push_back((end, bytes));
        } else if let Some(last) = uncommitted.back_mut() {
            *last = (end.max(last.0), last.1 + bytes);
        }
    }

    /// Advances the durable end offset.
    pub(crate) fn durable(&self, end: i64) {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        if end <= self.durable.load(Ordering::Acquire) || state.failure.is_some() {
            return;
        }
        self.durable.store(end, Ordering::Release);
        self.complete_written(&mut state, &mut completions);
        self.advance(&mut state, &mut completions);
        drop(state);
        completions.run();
    }

    fn complete_written(&self, state: &mut State, completions: &mut Completions) {
        if !state.delays_written()
            && let Some(queues) = &mut state.queues
        {
            Queues::complete_up_to(&mut queues.written, self.durable_end(), completions);
        }
    }

    /// The log was durably truncated to `end`.
    pub(crate) fn truncated(&self, end: i64) {
        let mut state = self.state.lock();
        self.durable.fetch_min(end, Ordering::AcqRel);
        self.high_watermark.fetch_min(end, Ordering::AcqRel);
        if let Some(queues) = &mut state.queues {
            queues.uncommitted.retain(|(to, _)| *to <= end);
        }
        self.credit(&mut state, 0);
    }

    /// Adopts the leader's high watermark, capped at the local log end offset `end`. Never lowers it.
    pub(crate) fn follow_high_watermark(&self, high_watermark: i64, end: i64) {
        let to = high_watermark.min(end);
        if to <= self.high_watermark() {
            return;
        }
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        if state.role == Role::Following {
            self.commit(&mut state, to, &mut completions);
        }
        drop(state);
        completions.run();
    }

    fn leader_log(&self) -> LeaderOffsets {
        LeaderOffsets {
            durable_end: self.durable_end(),
            high_watermark: self.high_watermark(),
            epoch_start: self.epoch_start(),
        }
    }

    /// Runs `with` on the ISR tracker, then advances the high watermark. `None` unless this is a leader with followers.
    pub(crate) fn with_isr_tracker<T>(&self, with: impl FnOnce(&mut IsrTracker, LeaderOffsets) -> T) -> Option<T> {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        let log = self.leader_log();
        let result = state.tracker.as_mut().map(|tracker| with(tracker, log));
        if result.is_some() {
            self.advance(&mut state, &mut completions);
        }
        drop(state);
        completions.run();
        result
    }

    /// Validates the id and broker epoch of a fetching follower.
    pub(crate) fn check_replica(&self, position: FollowerPosition<'_>) -> Result<(), InvalidFollower> {
        let state = self.state.lock();
        state.tracker.as_ref().ok_or(InvalidFollower::Unknown)?.check(position)
    }

    /// Records a follower's fetch. True if there is an ISR change to propose.
    pub(crate) fn replica_fetched(&self, position: FollowerPosition<'_>, cx: &IsrContext<'_>) -> bool {
        self.update_isr(cx, |tracker, log| tracker.fetched(position, log, cx))
    }

    /// See [`IsrTracker::expel`].
    pub(crate) fn expel_replica(&self, id: NodeId, cx: &IsrContext<'_>) -> bool {
        self.update_isr(cx, |tracker, log| tracker.expel(id, log, cx))
    }

    /// Re-evaluates all followers. True if there is an ISR change to propose.
    pub(crate) fn evaluate_isr(&self, cx: &IsrContext<'_>) -> bool {
        self.update_isr(cx, |tracker, log| tracker.evaluate_isr(log, cx))
    }

    /// Runs `update`, completes the DeleteRecords waits that all live replicas have reached, and advances the high
    /// watermark.
    fn update_isr(&self, cx: &IsrContext<'_>, update: impl FnOnce(&mut IsrTracker, LeaderOffsets) -> bool) -> bool {
        let mut completions = Completions::default();
        let mut state = self.state.lock();
        let log = self.leader_log();
        let State { tracker: Some(tracker), queues, .. } = &mut *state else {
            return false;
        };

        let has_change = update(tracker, log);
        if let Some(queues) = queues
            && !queues.delete_records.is_empty()
        {
            Queues::complete_up_to(&mut queues.delete_records, tracker.lowest_log_start(cx.brokers), &mut completions);
        }

        self.advance(&mut state, &mut completions);
        drop(state);
        completions.run();
        has_change
    }

    /// The ISR to propose, with broker epochs, and the partition epoch.
    pub(crate) fn propose(&self, brokers: &Brokers) -> Option<(Vec<(NodeId, i64)>, i32)> {
        self.state.lock().tracker.as_mut()?.propose(brokers)
    }

    /// Wakes the delayed fetches, also those that have read and are about to wait.
    pub(crate) fn wake_fetches(&self) {
        self.credit(&mut self.state.lock(), i32::MAX.unsigned_abs().into());
    }

    /// Notifies fetch sessions of a new log start offset.
    pub(crate) fn log_start_moved(&self) {
        let mut state = self.state.lock();
        state.notify(Change::Watermark);
        self.credit(&mut state, 0);
    }

    /// Advances the high watermark to the smallest durable end offset in the ISR. It does not advance while the ISR is
    /// smaller than `min.insync.replicas` (KIP-966).
    fn advance(&self, state: &mut State, completions: &mut Completions) {
        if state.role != Role::Leading || state.is_paused_leader() || state.isr_size() < state.min_isr {
            return;
        }
        let durable_end = self.durable_end();
        let to = state.tracker.as_ref().map_or(durable_end, |tracker| tracker.max_high_watermark(durable_end));
        if to > self.high_watermark() {
            self.commit(state, to, completions);
        }
    }

    /// Sets the high watermark and completes the operations that waited for it.
    fn commit(&self, state: &mut State, to: i64, completions: &mut Completions) {
        self.debug_check_commit(state, to);
        // `restore_high_watermark` raises it without the lock.
        self.high_watermark.fetch_max(to, Ordering::AcqRel);
        state.notify(Change::Watermark);
        let Some(queues) = &mut state.queues else {
            return;
        };
        let mut bytes = 0;
        while let Some(&(end, size)) = queues.uncommitted.front()
            && end <= to
        {
            queues.uncommitted.pop_front();
            bytes += size;
        }
        Queues::complete_up_to(&mut queues.committed, to, completions);
        self.credit(state, bytes);
    }

    /// Asserts that the high watermark may advance to `to`.
    fn debug_check_commit(&self, state: &State, to: i64) {
        if !cfg!(debug_assertions) {
            return;
        }

        let has_waits = state.queues.as_ref().is_some_and(|queues| !queues.committed.is_empty());
        debug_assert!(state.failure.is_none() || !has_waits, "a store failure fails every wait");
        if state.role != Role::Leading {
            debug_assert!(!has_waits, "a leader change fails every acks=all wait");
            return;
        }

        debug_assert!(to <= self.durable_end(), "committed records are durable on the leader");
        debug_assert!(state.isr_size() >= state.min_isr, "nothing commits below min ISR");
        debug_assert!(!state.is_paused, "nothing commits while a backup pauses commits");
        if let Some(tracker) = &state.tracker {
            tracker.debug_check_commit(to);
        }
    }

    /// Reports a change that made `bytes` readable, and removes the watchers that have woken or been dropped.
    fn credit(&self, state: &mut State, bytes: u64) {
        self.readable.fetch_add(bytes, Ordering::AcqRel);
        let Some(queues) = &mut state.queues else {
            return;
        };

        queues.idle_sessions.notify(|watch| watch.changed(bytes));
        if bytes > 0 {
            queues.fetches.notify(|fetch| {
                fetch.credit(bytes);
                !fetch.has_fired()
            });
        }
    }

    /// The caller must check afterwards for changes since its read.
    pub(crate) fn watch_idle(&self, watch: &Arc<IdleWatch>) {
        let mut state = self.state.lock();
        if state.failure.is_some() || state.role == Role::Idle {
            return watch.interrupt();
        }
        state.queues().idle_sessions.push(watch);
    }

    /// Registers a delayed fetch that read the partition when [`Progress::readable`] was `seen`.
    pub(crate) fn watch(&self, waiter: &Arc<DelayedFetch>, seen: u64) {
        let mut state = self.state.lock();
        if state.failure.is_some() || state.role == Role::Idle {
            drop(state);
            return waiter.fire();
        }

        state.queues().fetches.push(waiter);
        let missed = self.readable().saturating_sub(seen);
        drop(state);
        if missed > 0 {
            waiter.credit(missed);
        }
    }

    /// Registers a wait for all offsets below `end` to reach `level`.
    pub(crate) fn wait(&self, level: AckLevel, end: i64) -> PendingWait {
        self.begin_wait(&mut self.state.lock(), level, end)
    }

    fn begin_wait(&self, state: &mut State, level: AckLevel, end: i64) -> PendingWait {
        let reached = match level {
            // The records at this offset may be another leader's.
            AckLevel::Written | AckLevel::Committed if state.role != Role::Leading => {
                return Err(CommitError::NotLeader);
            }
            AckLevel::Written if state.delays_written() => self.high_watermark(),
            AckLevel::Written | AckLevel::Stored => self.durable_end(),
            AckLevel::Committed => self.high_watermark(),
        };
        if end <= reached {
            return Ok(None);
        }

        if state.failure.is_some() {
            return Err(CommitError::Storage);
        }
        if state.role == Role::Idle {
            return Err(CommitError::NotLeader);
        }

        let queue = match level {
            AckLevel::Written | AckLevel::Stored => &mut state.queues().written,
            AckLevel::Committed => &mut state.queues().committed,
        };
        Ok(Some(Queues::wait(queue, end)))
    }

    /// Registers a wait until every live replica's log start offset is at least `start`; `None` if it already is.
    pub(crate) fn wait_for_low_watermark(&self, start: i64, brokers: &Brokers) -> PendingWait {
        let mut state = self.state.lock();
        if state.failure.is_some() {
            return Err(CommitError::Storage);
        }
        if state.role != Role::Leading {
            return Err(CommitError::NotLeader);
        }
        if state.tracker.as_ref().is_none_or(|tracker| tracker.lowest_log_start(brokers) >= start) {
            return Ok(None);
        }

        let queue = &mut state.queues().delete_records;
        // Waits that timed out do not remove themselves.
        queue.retain(|(_, wait)| Arc::strong_count(wait) > 1);
        Ok(Some(Queues::wait(queue, start)))
    }
}

/// Forwards the store's durability and failure events to a partition. A copy's observer is muted until its move
/// completes.
#[derive(Debug)]
pub(crate) struct LogObserver {
    progress: Arc<Progress>,
    dir: Arc<LogDir>,
    active: AtomicBool,
}

impl LogObserver {
    pub(crate) fn new(progress: Arc<Progress>, dir: Arc<LogDir>, active: bool) -> Arc<LogObserver> {
        let active = AtomicBool::new(active);
        Arc::new(LogObserver { progress, dir, active })
    }

    pub(crate) fn mute(&self) {
        self.active.store(false, Ordering::Release);
    }

    /// Forwards the current state of `log` and all later events.
    pub(crate) fn activate(&self, log: &PartitionLog) {
        self.active.store(true, Ordering::Release);
        // Read after unmuting, under the store's log lock, so that no event is missed.
        self.progress.durable(log.bounds().durable_end);
        if let Some(error) = self.dir.failure() {
            self.progress.fail(&error);
        }
    }
}

impl Observer for LogObserver {
    fn durable(&self, end: i64) {
        if self.active.load(Ordering::Acquire) {
            self.progress.durable(end);
        }
    }

    fn failed(&self, error: &StoreError) {
        self.dir.fail(error);
        if self.active.load(Ordering::Acquire) {
            self.progress.fail(error);
        }
    }

    fn returning_writer(&self) -> Option<Arc<ReturningWriter>> {
        let state = self.progress.state.lock();
        if state.role == Role::Following && self.active.load(Ordering::Acquire) { state.fetcher.clone() } else { None }
    }
}
