//! Limits catch-up replication while producers write. A returning node with gigabytes to fetch would otherwise take
//! disk and CPU from them.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::Throttle;

/// Bytes per second that a leader always allows for catch-up: 1 Gbit/s.
const MIN_RATE: u64 = 128 << 20;
/// The catch-up rate as a multiple of the produce rate. It must exceed 1, or a replica would never catch up. At 2, an
/// hour of downtime takes an hour to recover.
const RATE_FACTOR: u64 = 2;
/// Unused allowance accumulates for at most this long.
const BURST_MS: i64 = 1000;
/// Window over which the produce rate is measured.
const WINDOW_MS: i64 = 500;

/// Throttles what a leader sends to replicas outside the ISR.
#[derive(Debug)]
pub struct CatchUpThrottle {
    throttle: Throttle,
    written: AtomicU64,
    sample: Mutex<ProduceSample>,
}

impl Default for CatchUpThrottle {
    fn default() -> CatchUpThrottle {
        CatchUpThrottle {
            throttle: Throttle::with_burst(BURST_MS),
            written: AtomicU64::new(0),
            sample: Mutex::default(),
        }
    }
}

/// The last sample of the produced bytes counter.
#[derive(Debug, Default)]
struct ProduceSample {
    at_ms: i64,
    written: u64,
    /// Bytes per second between the last two samples.
    rate: u64,
}

impl CatchUpThrottle {
    /// Counts produced bytes.
    #[inline]
    pub fn written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Milliseconds until more may be sent. Always 0 while no producer writes.
    pub fn wait_ms(&self, now_ms: i64) -> u64 {
        self.rate(now_ms).map_or(0, |rate| self.throttle.wait_ms(rate, now_ms))
    }

    /// Counts bytes sent to replicas outside the ISR.
    pub fn sent(&self, bytes: usize, now_ms: i64) {
        if let Some(rate) = self.rate(now_ms) {
            self.throttle.record(bytes, rate, now_ms);
        }
    }

    fn rate(&self, now_ms: i64) -> Option<u64> {
        let mut sample = self.sample.lock();
        let elapsed_ms = now_ms - sample.at_ms;
        if elapsed_ms >= WINDOW_MS {
            let written = self.written.load(Ordering::Relaxed);
            sample.rate = (written - sample.written).saturating_mul(1000) / elapsed_ms.unsigned_abs();
            sample.written = written;
            sample.at_ms = now_ms;
        }
        if sample.rate > 0 { Some(MIN_RATE.max(sample.rate.saturating_mul(RATE_FACTOR))) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1 << 40;
    const MIB: usize = 1 << 20;

    /// The MiB that a replica receives in ten seconds while producers write `bytes_per_ms`.
    fn caught_up(bytes_per_ms: usize) -> usize {
        let (throttle, mut sent) = (CatchUpThrottle::default(), 0);
        for now_ms in START..START + 10_000 {
            throttle.written(bytes_per_ms);
            if throttle.wait_ms(now_ms) == 0 {
                throttle.sent(MIB, now_ms);
                sent += 1;
            }
        }
        sent
    }

    #[test]
    fn catch_up_rate_is_twice_the_produce_rate() {
        let written = 200 * MIB / 1000;
        assert!((3_900..4_900).contains(&caught_up(written)), "{}", caught_up(written));
    }

    #[test]
    fn catch_up_rate_is_at_least_a_gigabit() {
        assert!((1_270..2_000).contains(&caught_up(1)), "{}", caught_up(1));
    }

    #[test]
    fn catch_up_is_unthrottled_without_producers() {
        assert_eq!(caught_up(0), 10_000);
    }
}
