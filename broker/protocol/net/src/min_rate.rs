//! The minimum rate at which a frame must arrive, as in HTTP servers. A timeout for the whole frame would make large
//! frames impossible on slow links.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub struct MinRate {
    /// Required average rate.
    pub bytes_per_second: u32,
    /// How far the sender may fall behind the rate.
    pub grace: Duration,
}

/// One frame's progress.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    checked_at: Instant,
    received: usize,
    lag: Duration,
}

impl Progress {
    /// Starts measuring, with `received` bytes already read.
    pub fn start(now: Instant, received: usize) -> Self {
        Self { checked_at: now, received, lag: Duration::ZERO }
    }

    /// Whether the sender meets the rate after `received` bytes in total. Bytes reduce the lag but earn no credit, so a
    /// stalled sender is detected within the grace period, however much it sent before.
    pub fn meets(&mut self, min_rate: MinRate, now: Instant, received: usize) -> bool {
        let new = received.saturating_sub(self.received);
        let earned = Duration::from_secs_f64(new as f64 / f64::from(min_rate.bytes_per_second));
        self.lag = (self.lag + (now - self.checked_at)).saturating_sub(earned);
        self.checked_at = now;
        self.received = received;
        self.lag <= min_rate.grace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: MinRate = MinRate { bytes_per_second: 1000, grace: Duration::from_secs(5) };

    /// Seconds until a sender is disconnected that sends `bytes` per second for `stops_after` seconds.
    fn disconnected_after(bytes: usize, stops_after: u64) -> Option<u64> {
        let start = Instant::now();
        let mut progress = Progress::start(start, 0);
        (1..=1000).find(|second| {
            let received = bytes * stops_after.min(*second) as usize;
            !progress.meets(RATE, start + Duration::from_secs(*second), received)
        })
    }

    #[test]
    fn only_senders_below_the_rate_are_disconnected() {
        assert_eq!(disconnected_after(1000, 1000), None);
        assert_eq!(disconnected_after(0, 0), Some(6));
        assert_eq!(disconnected_after(500, 1000), Some(11));
        assert_eq!(disconnected_after(1_000_000, 100), Some(106), "a fast start earns no credit");
    }
}
