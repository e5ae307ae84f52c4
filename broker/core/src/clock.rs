//! The broker's only source of time.

use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Origin of the monotonic clock. It is far above 0, so that 0 can mean "never".
const MONOTONIC_BASE_MS: i64 = 1 << 40;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The wall clock and a monotonic clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock;

impl Clock {
    /// Milliseconds since the Unix epoch, or 0 before it.
    #[inline]
    pub fn now_ms(&self) -> i64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
    }

    /// Monotonic milliseconds, comparable only within this process. Replication uses them so that a wall clock jump
    /// cannot shrink an ISR.
    #[inline]
    pub fn monotonic_ms(&self) -> i64 {
        MONOTONIC_BASE_MS + START.elapsed().as_millis() as i64
    }
}
