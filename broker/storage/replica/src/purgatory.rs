//! Delayed operations: fetches that wait for data, and produce requests that wait for their acknowledgement.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use millrace_log::Appended;

use crate::error::CommitError;

/// A fetch that waits on any number of partitions. It wakes once: when enough bytes are readable, or when a partition
/// changes leader or fails.
///
/// Partitions hold it weakly: dropping the last `Arc` ends all registrations.
#[derive(Debug)]
pub struct DelayedFetch {
    /// Bytes that are still missing.
    missing: AtomicI64,
    fired: AtomicBool,
    waker: AtomicWaker,
}

impl DelayedFetch {
    /// Wakes when `min_bytes` more have become readable in the watched partitions together.
    pub fn new(min_bytes: usize) -> Arc<DelayedFetch> {
        let missing = AtomicI64::new(i64::try_from(min_bytes.max(1)).unwrap_or(i64::MAX));
        Arc::new(DelayedFetch { missing, fired: AtomicBool::new(false), waker: AtomicWaker::new() })
    }

    /// Counts bytes that became readable.
    pub fn credit(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if self.missing.fetch_sub(bytes, Ordering::AcqRel) <= bytes {
            self.fire();
        }
    }

    /// Wakes the fetch immediately.
    pub fn fire(&self) {
        if !self.fired.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }

    pub fn has_fired(&self) -> bool {
        self.fired.load(Ordering::Acquire)
    }

    /// Resolves once the fetch has been woken. Only one task may wait at a time.
    pub async fn woken(&self) {
        poll_fn(|cx| self.poll(cx)).await;
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.has_fired() {
            return Poll::Ready(());
        }
        self.waker.register(cx.waker());
        if self.has_fired() { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// What waits for one partition, held weakly.
#[derive(Debug)]
pub(crate) struct Watchers<T> {
    list: Vec<Weak<T>>,
    /// Length of `list` at which dropped watchers are purged.
    sweep_at: usize,
}

impl<T> Default for Watchers<T> {
    fn default() -> Self {
        Watchers { list: Vec::new(), sweep_at: 0 }
    }
}

impl<T> Watchers<T> {
    pub(crate) fn push(&mut self, watcher: &Arc<T>) {
        if self.list.len() >= self.sweep_at {
            self.list.retain(|other| other.strong_count() > 0);
            self.sweep_at = self.list.len() * 2 + 4;
        }
        self.list.push(Arc::downgrade(watcher));
    }

    /// Calls `notify` for each watcher, and keeps those for which it returns true.
    pub(crate) fn notify(&mut self, notify: impl Fn(&T) -> bool) {
        self.list.retain(|watcher| watcher.upgrade().is_some_and(|watcher| notify(&watcher)));
    }

    pub(crate) fn into_live(self) -> impl Iterator<Item = Arc<T>> {
        self.list.into_iter().filter_map(|watcher| watcher.upgrade())
    }
}

/// An appended batch and its pending acknowledgement.
#[derive(Debug)]
pub struct Accepted {
    pub appended: Appended,
    pub ack: Acknowledgement,
}

/// Waits until an appended batch satisfies its producer's `acks`. The wait is registered during the append, before
/// leadership can move. A later one could find the offset committed with another leader's records.
#[derive(Debug)]
pub struct Acknowledgement {
    /// `None`: nothing is left to wait for.
    pub(crate) wait: Result<Option<Arc<CommitWait>>, CommitError>,
}

impl Acknowledgement {
    /// Resolves when the batch is committed (acks=all), or durable in the leader's log (any other acks).
    ///
    /// The batch may or may not survive. `TimedOut` after `limit`.
    pub async fn within(&self, limit: Duration) -> Result<(), CommitError> {
        match &self.wait {
            Ok(Some(wait)) => wait.within(limit).await,
            Ok(None) => Ok(()),
            Err(error) => Err(*error),
        }
    }
}

/// A wait for one partition to reach an offset.
#[derive(Debug, Default)]
pub(crate) struct CommitWait {
    outcome: AtomicU8,
    waker: AtomicWaker,
}

const PENDING: u8 = 0;
const DONE: u8 = 1;
const STORAGE: u8 = 2;
const NOT_LEADER: u8 = 3;

impl CommitWait {
    pub(crate) fn resolve(&self, result: Result<(), CommitError>) {
        let outcome = match result {
            Ok(()) => DONE,
            Err(CommitError::Storage) => STORAGE,
            Err(CommitError::NotLeader | CommitError::TimedOut) => NOT_LEADER,
        };
        self.outcome.store(outcome, Ordering::Release);
        self.waker.wake();
    }

    pub(crate) async fn wait(&self) -> Result<(), CommitError> {
        poll_fn(|cx| {
            if let Some(result) = self.result() {
                return Poll::Ready(result);
            }
            self.waker.register(cx.waker());
            // A completion just before the registration has not woken this task.
            match self.result() {
                Some(result) => Poll::Ready(result),
                None => Poll::Pending,
            }
        })
        .await
    }

    pub(crate) async fn within(&self, limit: Duration) -> Result<(), CommitError> {
        // An expired timer would still wait for the runtime's next tick, once for each partition of a request.
        if limit.is_zero() {
            return self.result().unwrap_or(Err(CommitError::TimedOut));
        }
        tokio::time::timeout(limit, self.wait()).await.unwrap_or(Err(CommitError::TimedOut))
    }

    fn result(&self) -> Option<Result<(), CommitError>> {
        match self.outcome.load(Ordering::Acquire) {
            PENDING => None,
            DONE => Some(Ok(())),
            STORAGE => Some(Err(CommitError::Storage)),
            _ => Some(Err(CommitError::NotLeader)),
        }
    }
}
