//! Tracks which segments hold dead bytes. `maintenance/journal_erasure.rs` decides when they are erased.

use std::time::{Duration, Instant};

use super::Pool;
use crate::journal::segment::SegmentFile;

impl Pool {
    /// Marks the contents of all segments as stale. Each is zeroed or removed once it is not in use.
    pub(crate) fn begin_erasure(&self) {
        let state = &mut *self.state.lock();
        state.erasures += 1;
        state.stale_in_use = state.in_use;
        state.stale.extend(state.free.extract_if(.., |file| file.written > 0));
    }

    /// Whether an erasure waits for this file.
    pub(crate) fn is_stale(&self, file: &SegmentFile) -> bool {
        file.erasures < self.state.lock().erasures
    }

    /// Whether an unused segment has stale contents.
    pub(crate) fn is_zeroing(&self) -> bool {
        self.state.lock().is_zeroing()
    }

    /// Whether no segment has stale contents.
    pub(crate) fn is_erased(&self) -> bool {
        let state = self.state.lock();
        state.stale_in_use == 0 && !state.is_zeroing()
    }

    /// Called when batches of the active write-once segment die. Their space is freed only once it is a data file.
    pub(crate) fn schedule_seal(&self, delay: Duration) {
        self.state.lock().seal_at.get_or_insert_with(|| Instant::now() + delay);
    }

    /// See [`Pool::schedule_seal`].
    pub(crate) fn seal_at(&self) -> Option<Instant> {
        self.state.lock().seal_at
    }

    /// Called before the active segment is sealed for the sake of dead batches.
    pub(crate) fn begin_early_seal(&self) {
        let state = &mut *self.state.lock();
        state.seal_at = None;
        state.sealing_early = true;
    }
}
