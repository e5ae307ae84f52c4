//! Creates and zeroes segments on a background thread, before the committer needs them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;

use super::{Pool, State};
use crate::journal::files::{remove, zero};

/// The pause after each chunk of zeroes in a preallocated segment.
const ZERO_PAUSE: Duration = Duration::from_millis(3);

impl Pool {
    /// Zeroes a stale segment in the background, or preallocates one if none is free and the limit allows.
    pub(crate) fn prepare(self: &Arc<Self>) {
        self.start_preallocation(&mut self.state.lock());
    }

    pub(super) fn start_preallocation(self: &Arc<Self>, state: &mut State) {
        if state.preallocating || state.stopped {
            return;
        }

        // One recycled segment must exist in case the disk fills up.
        let write_once = state.write_once_requested && state.regular > 0;
        let preallocate = if write_once && state.next_write_once.is_none() {
            Pool::preallocate_write_once
        } else if !state.stale.is_empty() {
            Pool::zero_stale
        } else if !write_once && state.free.is_empty() && state.regular < self.limit {
            Pool::preallocate_recycled
        } else {
            return;
        };

        let pool = self.clone();
        let thread = std::thread::Builder::new().name("store-segment".into()).spawn(move || {
            preallocate(&pool);
            pool.state.lock().preallocating = false;
            pool.changed.notify_all();
        });

        // If the thread cannot start, the existing segments must suffice until the next call.
        state.preallocating = thread.is_ok();
        state.write_once_requested &= state.preallocating;
    }

    fn preallocate_recycled(&self) {
        let created = self.files.create_recycled(&|| self.pause_zeroing());
        let state = &mut *self.state.lock();
        state.no_space = created.as_ref().is_err_and(|e| e.raw_os_error() == Some(libc::ENOSPC));
        state.write_once_requested &= created.is_ok();

        match created {
            Ok(file) => {
                state.regular += 1;
                state.free.push(file);
            }
            Err(_) if state.no_space => {}
            Err(error) => {
                tracing::warn!(dir = %self.files.dir.display(), %error, "failed to preallocate a journal segment")
            }
        }
    }

    fn zero_stale(&self) {
        let mut state = self.state.lock();
        let Some(mut file) = state.stale.pop() else { return };
        state.zeroing = true;

        match MutexGuard::unlocked(&mut state, || zero(&mut file, &|| self.pause_zeroing())) {
            Ok(()) => state.free.push(file),
            Err(error) => {
                tracing::warn!(path = %file.path.display(), %error, "failed to erase a journal segment; removing it");
                state.regular -= 1;
                remove(&file);
            }
        }
        state.zeroing = false;
    }

    fn pause_zeroing(&self) {
        self.throttle(Instant::now() + ZERO_PAUSE);
    }

    fn preallocate_write_once(&self) {
        match self.files.create_write_once(self.limit) {
            Ok(file) => self.state.lock().next_write_once = Some(file),
            Err(error) => {
                // The committer takes a recycled segment instead.
                self.state.lock().write_once_requested = false;
                match error.kind() {
                    std::io::ErrorKind::StorageFull => {}
                    std::io::ErrorKind::Unsupported => self.disable_write_once(&error),
                    _ => {
                        tracing::warn!(dir = %self.files.dir.display(), %error, "failed to create a write-once segment")
                    }
                }
            }
        }
    }

    /// After [`Pool::stop`], waits for a running preallocation, so that the next open finds no partial segment.
    pub(crate) fn wait_preallocated(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| state.preallocating);
    }
}
