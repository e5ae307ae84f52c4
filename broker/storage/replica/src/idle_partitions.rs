//! Reports which idle partitions of a consumer's fetch session have changed, so that its fetches need not read the
//! others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::purgatory::DelayedFetch;

/// Collects the changes for one session. Its lock is taken last.
#[derive(Debug, Default)]
pub struct IdlePartitions {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Session slots.
    changed: Vec<u32>,
    fetch: Weak<DelayedFetch>,
}

/// Watches one partition until it is dropped.
#[derive(Debug)]
pub struct IdleWatch {
    session: Arc<IdlePartitions>,
    slot: u32,
    has_changed: AtomicBool,
}

impl IdlePartitions {
    /// Returns the slots that have changed since the last call. Later changes count towards `fetch`, and the session's
    /// earlier fetch wakes.
    pub fn take_changed(&self, fetch: &Arc<DelayedFetch>) -> Vec<u32> {
        let mut state = self.state.lock();
        let earlier = std::mem::replace(&mut state.fetch, Arc::downgrade(fetch));
        let changed = std::mem::take(&mut state.changed);
        drop(state);

        if let Some(earlier) = earlier.upgrade() {
            earlier.fire();
        }
        changed
    }
}

impl IdleWatch {
    pub(crate) fn new(session: Arc<IdlePartitions>, slot: u32) -> Arc<IdleWatch> {
        Arc::new(IdleWatch { session, slot, has_changed: AtomicBool::new(false) })
    }

    /// Records a change that made `bytes` readable. Returns whether a fetch still waits for further ones, so a session
    /// whose client is gone costs a partition only one call.
    pub(crate) fn changed(&self, bytes: u64) -> bool {
        let mut state = self.session.state.lock();
        if !self.has_changed.swap(true, Ordering::Relaxed) {
            state.changed.push(self.slot);
        }
        let fetch = state.fetch.upgrade();
        drop(state);

        let Some(fetch) = fetch else { return false };
        fetch.credit(bytes);
        !fetch.has_fired()
    }

    /// Records a leader change or a failure, which ends the wait.
    pub(crate) fn interrupt(&self) {
        self.changed(i32::MAX.unsigned_abs().into());
    }
}
