//! On a disk with slow syncs, lets the producers and replica fetchers that were just acknowledged join the next group.
//!
//! Producers with a limit on requests in flight otherwise split into two sets that take turns: one is synced while the other
//! waits in the queue. Each request then takes two syncs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::api::Observer;
use crate::journal::queue::Queue;
use crate::returning_writer::ReturningWriter;

/// Below this sync latency, waiting costs more than it saves.
const MIN_SYNC: Duration = Duration::from_millis(1);
/// After waiting in vain, at most this many groups do not wait.
const MAX_SKIPPED: u32 = 1024;

#[derive(Default)]
pub(super) struct CommitDelay {
    /// The disk's latency. Slower syncs also waited for its bandwidth, which a delay would waste.
    fastest_sync: Option<Duration>,
    /// The number of groups that skip the delay after the next failure.
    backoff: u32,
    skipped: u32,
    /// The writers that the last group has released.
    released: Vec<Arc<ReturningWriter>>,
}

impl CommitDelay {
    pub(super) fn synced(&mut self, time: Duration) {
        self.fastest_sync = Some(self.fastest_sync.map_or(time, |fastest| fastest.min(time)));
    }

    fn slow_sync(&self) -> Option<Duration> {
        self.fastest_sync.filter(|sync| *sync >= MIN_SYNC)
    }

    /// Call it before the observer learns of a durable group.
    pub(super) fn release(&mut self, observer: &dyn Observer) {
        if self.slow_sync().is_some()
            && let Some(writer) = observer.returning_writer()
            && !self.released.iter().any(|other| Arc::ptr_eq(other, &writer))
        {
            writer.release();
            self.released.push(writer);
        }
    }

    /// Waits for the released writers, and returns whether any was worth it. Most producers of such a node wait for a
    /// replica and not for this group, so they need no further delay.
    pub(super) fn wait_for_writers(&mut self) -> bool {
        let mut has_waited = false;
        for writer in self.released.drain(..) {
            has_waited |= writer.wait(self.fastest_sync.unwrap_or_default());
        }
        has_waited
    }

    /// The queued bytes to wait for once a group of `bytes` is acknowledged. Call it before that.
    pub(super) fn target(&mut self, queue: &Queue, bytes: u64) -> Option<u64> {
        self.slow_sync()?;
        if self.skipped > 0 {
            self.skipped -= 1;
            return None;
        }
        // Batches vary in size.
        Some(queue.depth().1 + bytes * 7 / 8)
    }

    /// Waits until the queue has `bytes`, for at most the time of one sync.
    pub(super) fn wait(&mut self, queue: &Queue, bytes: u64) {
        if queue.wait_for_bytes(bytes, Instant::now() + self.fastest_sync.unwrap_or_default()) {
            self.backoff /= 2;
        } else {
            self.skipped = self.backoff;
            self.backoff = (self.backoff * 4 + 1).min(MAX_SKIPPED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_without_any_fast_sync_delays() {
        let queue = Queue::default();
        let mut delay = CommitDelay::default();
        assert_eq!(delay.target(&queue, 800), None);

        delay.synced(MIN_SYNC);
        assert_eq!(delay.target(&queue, 800), Some(700));

        delay.synced(MIN_SYNC / 2);
        delay.synced(MIN_SYNC * 10);
        assert_eq!(delay.target(&queue, 800), None);
    }

    #[test]
    fn producers_that_never_return_rarely_delay_a_group() {
        let queue = Queue::default();
        let mut delay = CommitDelay::default();
        delay.synced(MIN_SYNC);

        let mut waits = 0;
        for _ in 0..10_000 {
            if let Some(bytes) = delay.target(&queue, 800) {
                delay.wait(&queue, bytes);
                waits += 1;
            }
        }
        assert!((10..20).contains(&waits), "{waits}");
    }
}
