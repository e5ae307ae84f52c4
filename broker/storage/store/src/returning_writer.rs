//! A writer that appends again one round trip after its appends are durable, such as a replica fetcher.
//!
//! Two such writers would take turns, because one is on its round trip whenever the next sync starts. Each append would
//! then wait for two syncs. On a slow disk, the committer therefore waits for the writers that it has just released.

use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// The estimate of the round trip is the fastest of the last one or two windows of this many.
const WINDOW_ROUND_TRIPS: u32 = 64;

#[derive(Debug, Default)]
pub struct ReturningWriter {
    state: Mutex<State>,
    returned: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Set until the writer has returned.
    released_at: Option<Instant>,
    /// Slower round trips also waited for records to arrive.
    fastest: Option<Duration>,
    fastest_before: Option<Duration>,
    round_trips: u32,
}

impl State {
    fn record(&mut self, round_trip: Duration) {
        if self.round_trips == WINDOW_ROUND_TRIPS {
            self.fastest_before = self.fastest.take();
            self.round_trips = 0;
        }

        self.round_trips += 1;
        self.fastest = Some(self.fastest.map_or(round_trip, |fastest| fastest.min(round_trip)));
    }

    /// How long after its release the writer is awaited. `None` if a wait would cost more than it saves.
    fn patience(&self, sync: Duration) -> Option<Duration> {
        let round_trip = self.fastest.into_iter().chain(self.fastest_before).min()?;
        if round_trip > sync / 2 {
            return None;
        }
        Some((round_trip * 2 + sync / 4).min(sync * 3 / 4))
    }
}

impl ReturningWriter {
    /// The writer calls this after the appends of each round trip, even if there were none.
    pub fn has_returned(&self) {
        let mut state = self.state.lock();
        let Some(released_at) = state.released_at.take() else { return };
        state.record(released_at.elapsed());
        drop(state);

        self.returned.notify_all();
    }

    /// Call it before the writer learns that its appends are durable.
    pub(crate) fn release(&self) {
        self.state.lock().released_at = Some(Instant::now());
    }

    /// Waits until the writer has returned, or evidently has nothing to append. `sync` is the disk's latency. False
    /// for a writer that is too distant or too idle to wait for.
    pub(crate) fn wait(&self, sync: Duration) -> bool {
        let mut state = self.state.lock();
        let Some(patience) = state.patience(sync) else { return false };

        if let Some(released_at) = state.released_at {
            self.returned.wait_while_until(&mut state, |state| state.released_at.is_some(), released_at + patience);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(16);

    fn patience_ms(round_trips_ms: impl IntoIterator<Item = u64>) -> Option<u128> {
        let mut state = State::default();
        for ms in round_trips_ms {
            state.record(Duration::from_millis(ms));
        }
        state.patience(SYNC).map(|patience| patience.as_millis())
    }

    #[test]
    fn the_wait_follows_the_fastest_recent_round_trip() {
        assert_eq!(patience_ms([]), None);
        assert_eq!(patience_ms([500, 1, 300]), Some(6));
        assert_eq!(patience_ms([8]), Some(12));
        assert_eq!(patience_ms([9]), None);
        assert_eq!(patience_ms([1].into_iter().chain([9; 127])), Some(6));
        assert_eq!(patience_ms([1].into_iter().chain([9; 128])), None);
    }

    #[test]
    fn the_return_ends_the_wait() {
        let writer = ReturningWriter::default();
        writer.state.lock().record(Duration::from_secs(3600));
        writer.release();

        std::thread::scope(|scope| {
            scope.spawn(|| writer.has_returned());
            assert!(writer.wait(Duration::from_secs(36_000)));
        });
        assert_eq!(writer.state.lock().round_trips, 2);
    }
}
