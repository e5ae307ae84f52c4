//! Gives the ingester its next task, and throttles background work while no thread waits for it.

use std::time::{Duration, Instant};

use super::Pool;
use crate::journal::segment::Segment;

/// Reclamation starts this long after a log shrinks, to batch the changes of many logs.
const RECLAIM_DELAY: Duration = Duration::from_secs(1);

/// The ingester's next task.
pub(crate) enum Next {
    Segment(Box<Segment>),
    /// Check for disk space to reclaim.
    Reclaim,
    Stop,
}

/// See [`Pool::unthrottle`].
pub(crate) struct Unthrottled<'a>(&'a Pool);

impl Drop for Unthrottled<'_> {
    fn drop(&mut self) {
        self.0.state.lock().waiters -= 1;
    }
}

impl Pool {
    /// Waits for the oldest sealed segment or another task. Returns `Reclaim` after `timeout`.
    pub(crate) fn next(&self, timeout: Option<Duration>) -> Next {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        let mut state = self.state.lock();
        loop {
            if state.stopped {
                return Next::Stop;
            }
            if let Some(segment) = state.sealed.pop_front() {
                state.ingesting = true;
                return Next::Segment(Box::new(segment));
            }

            match [deadline, state.reclaim_at].into_iter().flatten().min() {
                Some(due) if due <= Instant::now() => {
                    state.reclaim_at = None;
                    return Next::Reclaim;
                }
                // The loop checks again after a wakeup or a timeout.
                Some(due) => drop(self.changed.wait_until(&mut state, due)),
                None => self.changed.wait(&mut state),
            }
        }
    }

    /// Called when a log has shrunk or been deleted.
    pub(crate) fn schedule_reclaim(&self) {
        self.state.lock().reclaim_at.get_or_insert_with(|| Instant::now() + RECLAIM_DELAY);
        self.changed.notify_all();
    }

    /// Called when an append did not fit.
    pub(crate) fn reclaim_now(&self) {
        self.state.lock().reclaim_at = Some(Instant::now());
        self.changed.notify_all();
    }

    /// How long the last sealed segment took to fill; zero if it was the first.
    pub(crate) fn fill_time(&self) -> Duration {
        self.state.lock().fill_time
    }

    /// Sleeps until `due` to leave disk bandwidth to the journal, unless a thread is waiting for background work.
    pub(crate) fn throttle(&self, due: Instant) {
        // A timeout and a wakeup both end the sleep.
        let _ = self.changed.wait_while_until(&mut self.state.lock(), |state| !state.has_waiters(), due);
    }

    /// Whether a thread is waiting for background work.
    pub(crate) fn has_waiters(&self) -> bool {
        self.state.lock().has_waiters()
    }

    /// Disables [`Pool::throttle`] while the guard lives.
    pub(crate) fn unthrottle(&self) -> Unthrottled<'_> {
        self.state.lock().waiters += 1;
        self.changed.notify_all();
        Unthrottled(self)
    }

    pub(crate) fn set_blocked(&self, blocked: bool) {
        self.state.lock().blocked = blocked;
    }

    /// Whether accepted batches are waiting for disk space.
    pub(crate) fn is_blocked(&self) -> bool {
        let state = self.state.lock();
        state.blocked || state.starved
    }

    /// Waits up to `time` until all sealed segments are ingested, and returns whether they are.
    pub(crate) fn wait_ingested(&self, time: Duration) -> bool {
        let _unthrottled = self.unthrottle();
        let mut state = self.state.lock();
        !self.changed.wait_while_for(&mut state, |state| state.ingesting || !state.sealed.is_empty(), time).timed_out()
    }

    /// Sleeps for up to `time`, and returns whether the pool is stopped.
    pub(crate) fn pause(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.stopped {
            self.changed.wait_for(&mut state, time);
        }
        state.stopped
    }
}
