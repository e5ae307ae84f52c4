//! Bounds the size of a link's responses, and its rate on this broker.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const MAX_RESPONSE_BYTES: u64 = 16 << 20;
const MAX_PARTITION_BYTES: i32 = 4 << 20;
/// A response may use `memory.limit` divided by this. Each fetcher holds up to three.
const MEMORY_DIVISOR: u64 = 128;
const RESPONSES_PER_SECOND: u64 = 4;
/// Time in which a fetcher has copied nothing still counts for this long.
const BURST: Duration = Duration::from_millis(250);

pub(super) struct Throttle {
    bytes_per_second: Option<u64>,
    pub response_bytes: i32,
    /// When the rate allows the next fetch.
    next: Mutex<Instant>,
}

impl Throttle {
    pub fn new(bytes_per_second: Option<u64>, memory_limit: u64) -> Throttle {
        let by_rate = bytes_per_second.map_or(u64::MAX, |rate| rate / RESPONSES_PER_SECOND);
        let response_bytes = by_rate.min(memory_limit / MEMORY_DIVISOR).clamp(1, MAX_RESPONSE_BYTES) as i32;

        Throttle { bytes_per_second, response_bytes, next: Mutex::new(Instant::now()) }
    }

    pub fn partition_bytes(&self) -> i32 {
        self.response_bytes.min(MAX_PARTITION_BYTES)
    }

    /// Returns how long the rate takes to make up for a response.
    pub fn charge(&self, bytes: usize) -> Duration {
        let Some(rate) = self.bytes_per_second.filter(|_| bytes > 0) else { return Duration::ZERO };
        let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);

        let mut next = self.next.lock();
        let now = Instant::now();
        *next = now.checked_sub(BURST).unwrap_or(now).max(*next) + cost;
        next.saturating_duration_since(now)
    }
}
