//! Tracks which partitions of a follower's fetch session changed, so that a fetch over thousands reads only those.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

/// A change to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// New records, or a change that the follower must see immediately.
    Urgent,
    /// The high watermark or log start offset moved; sent with the next response.
    Watermark,
}

/// The changed partitions of one follower's fetch session. Partitions hold it weakly and identify themselves by their
/// session slot ([`Subscriber`]). Only one task may wait at a time.
#[derive(Debug, Default)]
pub struct ChangeFeed {
    slots: Mutex<BTreeSet<u32>>,
    /// Identifies the follower and its fetcher.
    fetcher: String,
    /// The fetcher's connection; newer connections have higher numbers.
    connection: u64,
    /// Whether a high watermark change alone triggers a response.
    eager: bool,
    fired: AtomicBool,
    superseded: AtomicBool,
    waker: AtomicWaker,
}

/// The feed and session slot to notify when a partition changes after a read.
#[derive(Debug, Clone, Copy)]
pub struct Subscriber<'a> {
    pub feed: &'a Arc<ChangeFeed>,
    pub slot: u32,
}

impl ChangeFeed {
    /// Creates the feed for `fetcher` on `connection`. High watermark changes wait for the next response unless `eager`
    /// is set, which is for followers that serve consumers (KIP-392).
    pub fn new(fetcher: String, connection: u64, eager: bool) -> Arc<ChangeFeed> {
        Arc::new(ChangeFeed { fetcher, connection, eager, ..ChangeFeed::default() })
    }

    /// Whether the same fetcher has replaced this feed's connection with that of `other`. Remembers if so.
    pub(crate) fn mark_if_superseded_by(&self, other: &ChangeFeed) -> bool {
        let is_older = self.fetcher == other.fetcher && self.connection < other.connection;
        self.superseded.fetch_or(is_older, Ordering::Relaxed);
        is_older
    }

    /// Whether a partition has ignored a fetch of this feed. Its connection must then be closed: if it only appeared to
    /// be the older one, the follower reconnects.
    pub fn was_superseded(&self) -> bool {
        self.superseded.load(Ordering::Relaxed)
    }

    pub(crate) fn push(&self, slot: u32, change: Change) {
        self.slots.lock().insert(slot);
        if self.eager || change == Change::Urgent {
            self.wake();
        }
    }

    /// Returns the slots that changed since the last call, ascending, and rearms the wake-up.
    pub fn take(&self) -> Vec<u32> {
        let mut slots = self.slots.lock();
        self.fired.store(false, Ordering::Release);
        std::mem::take(&mut *slots).into_iter().collect()
    }

    /// Requeues a slot that did not fit in the response, for the next [`ChangeFeed::take`].
    pub fn put_back(&self, slot: u32) {
        self.slots.lock().insert(slot);
        self.fired.store(true, Ordering::Release);
    }

    /// Wakes the waiting fetch.
    pub fn wake(&self) {
        if !self.fired.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }

    /// Resolves when a change needs a response.
    pub async fn woken(&self) {
        poll_fn(|cx| {
            if self.fired.load(Ordering::Acquire) {
                return Poll::Ready(());
            }
            self.waker.register(cx.waker());
            if self.fired.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
