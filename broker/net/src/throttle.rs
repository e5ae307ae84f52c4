//! A connection that is not read for a while (KIP-219): its client has its answer and is told how long that is. One that
//! sends all the same fills its own buffers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Until when a connection is not read.
#[derive(Debug)]
pub struct Mute {
    since: Instant,
    /// Milliseconds after `since`; 0 as long as there was no reason.
    until_ms: AtomicU64,
}

impl Default for Mute {
    fn default() -> Self {
        Self { since: Instant::now(), until_ms: AtomicU64::new(0) }
    }
}

impl Mute {
    /// Not read for this long from now on, or longer if that was said before.
    pub fn hold(&self, ms: u64) {
        if ms > 0 {
            self.until_ms.fetch_max(self.now_ms().saturating_add(ms), Ordering::Relaxed);
        }
    }

    /// How much of it is left, in ms; 0 if the connection is read.
    pub fn left_ms(&self) -> u64 {
        match self.until_ms.load(Ordering::Relaxed) {
            0 => 0,
            until => until.saturating_sub(self.now_ms()),
        }
    }

    /// When the connection is read again, if it is not now.
    #[inline]
    pub fn until(&self) -> Option<Instant> {
        (self.left_ms() > 0).then(|| self.since + Duration::from_millis(self.until_ms.load(Ordering::Relaxed)))
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}
