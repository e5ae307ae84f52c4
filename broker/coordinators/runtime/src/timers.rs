//! Time as an argument, and a timer queue for state machines.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The time of a transition. Deadlines use a separate clock so that setting the wall clock neither fires nor delays
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since the Unix epoch, for stored timestamps.
    pub wall_ms: i64,
    /// Milliseconds on the monotonic clock, for deadlines.
    pub monotonic_ms: i64,
}

/// The runtime's source of time.
pub type Clock = Arc<dyn Fn() -> Now + Send + Sync>;

/// Identifies a timer. Timers with the same deadline fire in the order in which they were set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerId {
    at_ms: i64,
    seq: u64,
}

/// Timers ordered by deadline, each with a key that says what timed out. Times are on the monotonic clock.
#[derive(Debug)]
pub struct Timers<K> {
    queue: BTreeMap<TimerId, K>,
    seq: u64,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Timers { queue: BTreeMap::new(), seq: 0 }
    }
}

impl<K> Timers<K> {
    pub fn set(&mut self, at_ms: i64, key: K) -> TimerId {
        self.seq += 1;
        let id = TimerId { at_ms, seq: self.seq };
        self.queue.insert(id, key);
        id
    }

    pub fn cancel(&mut self, id: TimerId) {
        self.queue.remove(&id);
    }

    pub fn next_deadline(&self) -> Option<i64> {
        self.queue.first_key_value().map(|(id, _)| id.at_ms)
    }

    /// Removes and returns the earliest expired timer.
    pub fn pop(&mut self, now_ms: i64) -> Option<(TimerId, K)> {
        let entry = self.queue.first_entry().filter(|entry| entry.key().at_ms <= now_ms)?;
        Some(entry.remove_entry())
    }
}

/// A deadline that is extended far more often than it expires, such as a session timeout. Extending it writes one
/// field: the timer stays at the earlier deadline and is queued again when it fires.
#[derive(Debug, Clone, Copy, Default)]
pub struct SlidingDeadline {
    deadline_ms: i64,
    queued: Option<TimerId>,
}

impl SlidingDeadline {
    /// Moves the deadline to `at_ms`.
    pub fn reset<K>(&mut self, timers: &mut Timers<K>, at_ms: i64, key: impl FnOnce() -> K) {
        self.deadline_ms = at_ms;
        if self.queued.is_none_or(|queued| queued.at_ms > at_ms) {
            self.cancel(timers);
            self.queued = Some(timers.set(at_ms, key()));
        }
    }

    pub fn cancel<K>(&mut self, timers: &mut Timers<K>) {
        if let Some(queued) = self.queued.take() {
            timers.cancel(queued);
        }
    }

    /// Handles the expired timer `id`. Returns true if the deadline has passed; requeues it if it was extended.
    pub fn fire<K>(&mut self, timers: &mut Timers<K>, id: TimerId, now_ms: i64, key: impl FnOnce() -> K) -> bool {
        if self.queued != Some(id) {
            return false;
        }
        let expired = self.deadline_ms <= now_ms;
        self.queued = if expired { None } else { Some(timers.set(self.deadline_ms, key())) };
        expired
    }
}
