//! How fast replicas that catch up are fed while producers write: a node that comes back with gigabytes to fetch would
//! otherwise take the disk and the processor from them.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::Throttle;

/// Bytes per second that catching up may always take from a leader: 1 Gbit/s.
const LEAST: u64 = 128 << 20;
/// Catching up may take this many times what producers write. It must be more than they write, or it would never end;
/// twice as much makes up for an hour's absence in an hour.
const GAIN: u64 = 2;
/// For so long an allowance is saved up, in ms.
const BURST_MS: i64 = 1000;
/// Over how long the rate of producers is measured, in ms.
const WINDOW_MS: i64 = 500;

/// Paces what a leader sends to replicas that are not in sync.
#[derive(Debug)]
pub struct Pace {
    throttle: Throttle,
    written: AtomicU64,
    producers: Mutex<Producers>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { throttle: Throttle::saving(BURST_MS), written: AtomicU64::new(0), producers: Mutex::default() }
    }
}

/// What producers wrote at the last look.
#[derive(Debug, Default)]
struct Producers {
    at_ms: i64,
    written: u64,
    /// Bytes per second between the last two looks.
    rate: u64,
}

impl Pace {
    /// Counts `bytes` that a producer wrote.
    #[inline]
    pub fn written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Milliseconds until a replica may be sent more, 0 for now. Nobody waits while nobody writes.
    pub fn wait_ms(&self, now_ms: i64) -> u64 {
        self.rate(now_ms).map_or(0, |rate| self.throttle.wait_ms(rate, now_ms))
    }

    /// Counts `bytes` that went to replicas out of sync.
    pub fn sent(&self, bytes: usize, now_ms: i64) {
        if let Some(rate) = self.rate(now_ms) {
            self.throttle.record(bytes, rate, now_ms);
        }
    }

    fn rate(&self, now_ms: i64) -> Option<u64> {
        let mut producers = self.producers.lock();
        let passed = now_ms - producers.at_ms;
        if passed >= WINDOW_MS {
            let written = self.written.load(Ordering::Relaxed);
            producers.rate = (written - producers.written).saturating_mul(1000) / passed.unsigned_abs();
            (producers.written, producers.at_ms) = (written, now_ms);
        }
        (producers.rate > 0).then(|| LEAST.max(producers.rate.saturating_mul(GAIN)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1 << 40;
    const MIB: usize = 1 << 20;

    /// MiB that a replica gets in ten seconds while producers write `each_ms` bytes each millisecond.
    fn caught_up(each_ms: usize) -> usize {
        let (pace, mut sent) = (Pace::default(), 0);
        for now_ms in START..START + 10_000 {
            pace.written(each_ms);
            if pace.wait_ms(now_ms) == 0 {
                pace.sent(MIB, now_ms);
                sent += 1;
            }
        }
        sent
    }

    #[test]
    fn catching_up_goes_twice_as_fast_as_producers_write() {
        let written = 200 * MIB / 1000;
        assert!((3_900..4_900).contains(&caught_up(written)), "{}", caught_up(written));
    }

    #[test]
    fn slow_producers_leave_a_gigabit() {
        assert!((1_270..2_000).contains(&caught_up(1)), "{}", caught_up(1));
    }

    #[test]
    fn without_producers_nothing_is_held_back() {
        assert_eq!(caught_up(0), 10_000);
    }
}
