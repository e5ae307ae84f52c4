//! Mutes a throttled connection (KIP-219). The client gets its response, which carries the throttle time, and the
//! broker stops reading. A client that keeps sending only fills its own buffers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The time until which a connection is not read.
#[derive(Debug)]
pub struct Mute {
    since: Instant,
    /// Milliseconds after `since`, or 0 if the connection was never muted.
    until_ms: AtomicU64,
}

impl Default for Mute {
    fn default() -> Self {
        Self { since: Instant::now(), until_ms: AtomicU64::new(0) }
    }
}

impl Mute {
    /// Mutes the connection for `ms` from now. Never shortens an earlier throttle time.
    pub fn hold(&self, ms: u64) {
        if ms > 0 {
            self.until_ms.fetch_max(self.now_ms().saturating_add(ms), Ordering::Relaxed);
        }
    }

    /// Remaining throttle time, or 0 if the connection is not muted.
    pub fn left_ms(&self) -> u64 {
        match self.until_ms.load(Ordering::Relaxed) {
            0 => 0,
            until => until.saturating_sub(self.now_ms()),
        }
    }

    /// When reads resume, if the connection is muted.
    #[inline]
    pub fn until(&self) -> Option<Instant> {
        (self.left_ms() > 0).then(|| self.since + Duration::from_millis(self.until_ms.load(Ordering::Relaxed)))
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}
