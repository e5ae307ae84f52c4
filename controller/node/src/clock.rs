//! The wall clock, and the monotonic clock that measures broker sessions.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use tokio::time::Instant;

/// Returns the wall-clock time in Unix ms.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

pub fn system_time_ms() -> i64 {
    UNIX_EPOCH.elapsed().map_or(0, |elapsed| i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

/// Milliseconds since its creation, unaffected by changes of the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct MonotonicClock(Instant);

impl MonotonicClock {
    pub fn new() -> MonotonicClock {
        MonotonicClock(Instant::now())
    }

    pub fn now_ms(&self) -> i64 {
        i64::try_from(self.0.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    pub fn at(&self, ms: i64) -> Instant {
        self.0 + std::time::Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }
}

#[cfg(test)]
impl MonotonicClock {
    /// A clock that reads 0 throughout a test, because it starts tomorrow.
    pub fn frozen() -> MonotonicClock {
        MonotonicClock(Instant::now() + std::time::Duration::from_secs(86_400))
    }
}
