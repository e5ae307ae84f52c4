//! One partition's state machine, record queue and deferred responses, behind one lock.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::BytesMut;
use millrace_metadata::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};

use super::Shared;
use super::queue::Queue;
use crate::effects::{DeferredResponse, Effects, Release};
use crate::state_machine::StateMachine;
use crate::timers::Now;

pub const NO_DEADLINE: i64 = i64::MAX;

/// Receives the outcome of the records that were queued when it was created.
pub type CommitReceiver = oneshot::Receiver<Result<(), ErrorCode>>;

pub struct Partition<S: StateMachine> {
    pub index: i32,
    /// The leader epoch since which this broker has led the partition continuously.
    pub epoch: i32,
    inner: Mutex<Inner<S>>,
    /// Notified when records are queued or awaited, or the partition closes.
    pub wake_writer: Notify,
    /// A copy of [`StateMachine::next_deadline`] that the timer task reads without the lock.
    pub next_deadline_ms: AtomicI64,
    loaded: watch::Sender<bool>,
}

enum Phase<S> {
    Loading,
    /// Still loading, but the replayed records have been uncommitted for so long that another broker may be the leader.
    Stalled,
    Active(Box<S>),
    /// This broker no longer leads the partition.
    Closed,
}

struct Inner<S: StateMachine> {
    phase: Phase<S>,
    queue: Queue,
    /// Empty between transitions; kept to reuse its buffers.
    effects: Effects<S::Response>,
    /// Each transition that writes records takes the next sequence number.
    queued_seq: u64,
    committed_seq: u64,
    /// Ordered by the sequence number that each one waits for.
    deferred: VecDeque<(u64, Deferred<S::Response>)>,
}

enum Deferred<R> {
    Response(R),
    Commit(oneshot::Sender<Result<(), ErrorCode>>),
}

impl<R: DeferredResponse> Deferred<R> {
    fn complete(self, result: Result<(), ErrorCode>) {
        match self {
            Deferred::Response(response) => response.send(result),
            // Fails only if the client stopped waiting.
            Deferred::Commit(sender) => drop(sender.send(result)),
        }
    }
}

/// Batches for the writer to append.
pub struct Batches {
    pub batches: Vec<BytesMut>,
    /// The sequence number of the last transition in them.
    pub last_seq: u64,
}

impl<S: StateMachine> Partition<S> {
    pub fn new(index: i32, epoch: i32) -> Self {
        let inner = Inner {
            phase: Phase::Loading,
            queue: Queue::default(),
            effects: Effects::default(),
            queued_seq: 0,
            committed_seq: 0,
            deferred: VecDeque::new(),
        };

        Partition {
            index,
            epoch,
            inner: Mutex::new(inner),
            wake_writer: Notify::new(),
            next_deadline_ms: AtomicI64::new(NO_DEADLINE),
            loaded: watch::Sender::new(false),
        }
    }

    /// Runs a transition and performs its effects. With `await_commit`, also returns a receiver if any record so far is
    /// uncommitted.
    pub fn run<R>(
        &self,
        shared: &Shared<S>,
        await_commit: bool,
        transition: impl FnOnce(&mut S, Now, &mut Effects<S::Response>) -> R,
    ) -> Result<(R, Option<CommitReceiver>), ErrorCode> {
        let now = shared.now();
        let mut guard = self.inner.lock();
        let inner = &mut *guard;
        let state = match &mut inner.phase {
            Phase::Active(state) => state,
            Phase::Loading => return Err(ErrorCode::CoordinatorLoadInProgress),
            Phase::Stalled | Phase::Closed => return Err(ErrorCode::NotCoordinator),
        };
        let result = transition(state, now, &mut inner.effects);
        let deadline_ms = state.next_deadline().unwrap_or(NO_DEADLINE);
        let wrote = !inner.effects.records.is_empty() || inner.effects.marker.is_some();
        let Effects { records, transaction, marker, .. } = &mut inner.effects;
        let queue = &mut inner.queue;
        let transaction = transaction.take();

        if wrote {
            let max_batch_bytes = shared.runtime_config().max_batch_bytes;
            match transaction {
                None => queue.push(records, now.wall_ms, max_batch_bytes),
                Some((id, epoch)) => queue.push_transactional(records, id, epoch, now.wall_ms, max_batch_bytes),
            }
            if let Some(marker) = marker.take() {
                queue.push_marker(marker, now.wall_ms);
            }
            records.clear();
            inner.queued_seq += 1;
        }

        let ready = inner.defer_responses();
        let commit = if await_commit { inner.commit_receiver() } else { None };
        // Stored under the lock, or it could overwrite the deadline of a later transition.
        let previous_ms = self.next_deadline_ms.swap(deadline_ms, Ordering::AcqRel);
        let wakes_writer = wrote || inner.is_queue_awaited();
        drop(guard);
        if wakes_writer {
            self.wake_writer.notify_one();
        }
        if deadline_ms < previous_ms {
            shared.timers.wake_by(deadline_ms);
        }
        for response in ready {
            response.send(Ok(()));
        }
        Ok((result, commit))
    }

    /// Runs a transition of the runtime's own, unless the partition is loading or closed.
    pub fn run_if_active(&self, shared: &Shared<S>, transition: fn(&mut S, Now, &mut Effects<S::Response>)) {
        let _ = self.run(shared, false, transition);
    }

    pub fn is_queue_full(&self) -> bool {
        self.inner.lock().queue.is_full()
    }

    pub fn configure(&self, config: Arc<S::Config>) {
        if let Phase::Active(state) = &mut self.inner.lock().phase {
            state.configure(config);
        }
    }

    /// Starts serving a loaded state, unless the partition was closed in the meantime.
    pub fn activate(&self, shared: &Shared<S>, mut state: S) {
        let mut inner = self.inner.lock();
        if matches!(inner.phase, Phase::Closed) {
            return;
        }
        // A change during the load reached only the active partitions.
        state.configure(shared.config.read().clone());
        inner.phase = Phase::Active(Box::new(state));
        drop(inner);
        self.run_if_active(shared, S::on_loaded);
        self.loaded.send_replace(true);
    }

    pub async fn loaded(&self) {
        // Cannot fail: `self` owns the sender.
        let _ = self.loaded.subscribe().wait_for(|loaded| *loaded).await;
    }

    /// Makes clients rediscover the coordinator instead of waiting for the load.
    pub fn mark_stalled(&self) {
        let phase = &mut self.inner.lock().phase;
        if matches!(phase, Phase::Loading) {
            *phase = Phase::Stalled;
        }
    }

    pub fn is_closed(&self) -> bool {
        matches!(self.inner.lock().phase, Phase::Closed)
    }

    pub fn close(&self) {
        self.drop_state(Phase::Closed, ErrorCode::NotCoordinator);
        self.wake_writer.notify_one();
    }

    /// Prepares a reload after a failed append, which leaves the state ahead of the log.
    pub fn fail(&self, error: ErrorCode) {
        self.drop_state(Phase::Loading, error);
    }

    /// Discards the state and the queue, and fails every deferred response with `error`.
    fn drop_state(&self, next: Phase<S>, error: ErrorCode) {
        let mut inner = self.inner.lock();
        if matches!(inner.phase, Phase::Closed) {
            return;
        }

        // A closed partition never loads, so `loaded` must not wait for it.
        self.loaded.send_replace(matches!(next, Phase::Closed));
        let mut effects = Effects::default();
        if let Phase::Active(mut state) = std::mem::replace(&mut inner.phase, next) {
            state.on_unload(&mut effects);
        }
        inner.queue = Queue::default();
        inner.committed_seq = inner.queued_seq;

        let deferred = std::mem::take(&mut inner.deferred);
        self.next_deadline_ms.store(NO_DEADLINE, Ordering::Release);
        drop(inner);
        for (_, deferred) in deferred {
            deferred.complete(Err(error));
        }
        for (response, _) in effects.responses {
            response.send(Ok(()));
        }
    }

    /// Whether records are queued, and no response waits for them.
    pub fn may_linger(&self) -> bool {
        let inner = self.inner.lock();
        !inner.queue.is_empty() && !inner.is_queue_awaited()
    }

    /// Empties the queue; `None` if it was empty.
    pub fn take_batches(&self) -> Option<Batches> {
        let mut inner = self.inner.lock();
        if inner.queue.is_empty() {
            return None;
        }
        Some(Batches { batches: inner.queue.take(), last_seq: inner.queued_seq })
    }

    /// Sends the responses that waited for transitions up to `last_seq`.
    pub fn committed(&self, last_seq: u64) {
        let mut inner = self.inner.lock();
        inner.committed_seq = inner.committed_seq.max(last_seq);
        let end = inner.deferred.partition_point(|(seq, _)| *seq <= last_seq);
        let ready: Vec<_> = inner.deferred.drain(..end).collect();
        drop(inner);
        for (_, deferred) in ready {
            deferred.complete(Ok(()));
        }
    }
}

impl<S: StateMachine> Inner<S> {
    fn is_queue_awaited(&self) -> bool {
        !self.queue.is_empty() && !self.deferred.is_empty()
    }

    /// Defers the responses that must wait for uncommitted records and returns the others.
    fn defer_responses(&mut self) -> Vec<S::Response> {
        let mut ready = Vec::new();
        for (response, release) in self.effects.responses.drain(..) {
            if release == Release::Committed && self.queued_seq != self.committed_seq {
                self.deferred.push_back((self.queued_seq, Deferred::Response(response)));
            } else {
                ready.push(response);
            }
        }
        ready
    }

    fn commit_receiver(&mut self) -> Option<CommitReceiver> {
        if self.queued_seq == self.committed_seq {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.deferred.push_back((self.queued_seq, Deferred::Commit(sender)));
        Some(receiver)
    }
}
