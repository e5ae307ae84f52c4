//! The time by which cached blocks age. It nearly stops between reads.
//!
//! A consumer may process one response for many seconds. If nobody else reads meanwhile, its blocks are in nobody's
//! way, and its next fetch must not evict them for its other partitions.

use std::time::Duration;

use tokio::time::Instant;

/// The most that the time between two reads counts.
pub const MAX_STEP: Duration = Duration::from_millis(500);
/// A gap this long counts in full, since the consumers have probably left.
const LONG_GAP: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct ReadClock {
    now: Duration,
    last_read: Option<Instant>,
}

impl ReadClock {
    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn record_read(&mut self) {
        let read = Instant::now();
        let gap = self.last_read.replace(read).map_or(Duration::ZERO, |last| read - last);
        self.now += if gap < LONG_GAP { gap.min(MAX_STEP) } else { gap };
    }
}
