//! The wall clock, and the monotonic clock that measures broker sessions.

use std::sync::Arc;

use tokio::time::Instant;

/// Where the time comes from, in ms since 1970.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// A steady clock, in ms since it was made: no change of the time of day touches it.
#[derive(Debug, Clone, Copy)]
pub struct Steady(Instant);

impl Steady {
    pub fn new() -> Steady {
        Steady(Instant::now())
    }

    pub fn now_ms(&self) -> i64 {
        i64::try_from(self.0.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    pub fn at(&self, ms: i64) -> Instant {
        self.0 + std::time::Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }
}

#[cfg(test)]
impl Steady {
    /// A clock that reads 0 throughout a test, because it starts tomorrow.
    pub fn frozen() -> Steady {
        Steady(Instant::now() + std::time::Duration::from_secs(86_400))
    }
}
