//! A shard's counters and rate limits on this broker.

use std::time::{Duration, Instant};

const MIB: f64 = 1_048_576.0;

#[derive(Debug, Clone, Copy, Default)]
pub struct Counters {
    pub incoming_bytes: u64,
    pub incoming_records: u64,
    pub outgoing_bytes: u64,
    pub outgoing_records: u64,
    pub throttled_records: u64,
    pub throttled_reads: u64,
    /// `MillisBehindLatest` of the latest read.
    pub iterator_age_ms: u64,
}

/// Holds one second's worth. It can go into debt, so that a record larger than that passes.
#[derive(Debug)]
pub struct TokenBucket {
    per_second: f64,
    tokens: f64,
    refilled: Instant,
}

impl TokenBucket {
    fn new(per_second: f64) -> TokenBucket {
        TokenBucket { per_second, tokens: per_second, refilled: Instant::now() }
    }

    /// The rate at which one reader gets a shard's bytes.
    pub fn for_reads() -> TokenBucket {
        TokenBucket::new(2.0 * MIB)
    }

    fn has(&mut self, tokens: f64, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.refilled).as_secs_f64();
        (self.tokens, self.refilled) =
            (self.per_second.min(self.tokens + elapsed * self.per_second), now.max(self.refilled));
        self.tokens >= tokens.min(self.per_second)
    }

    /// Returns how long it takes to repay the debt.
    pub fn take(&mut self, tokens: usize, now: Instant) -> Duration {
        self.has(0.0, now);
        self.tokens -= tokens as f64;
        Duration::from_secs_f64((-self.tokens / self.per_second).max(0.0))
    }
}

#[derive(Debug)]
pub struct Traffic {
    pub counters: Counters,
    /// The lowest and highest hash key of the writes that were throttled since this was last taken.
    pub throttled_keys: Option<(u128, u128)>,
    pub read_bytes: TokenBucket,
    reads: TokenBucket,
    written_bytes: TokenBucket,
    writes: TokenBucket,
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic {
            counters: Counters::default(),
            throttled_keys: None,
            read_bytes: TokenBucket::for_reads(),
            reads: TokenBucket::new(5.0),
            written_bytes: TokenBucket::new(MIB),
            writes: TokenBucket::new(1000.0),
        }
    }
}

impl Traffic {
    pub fn admit_write(&mut self, hash: u128, bytes: usize, now: Instant) -> bool {
        let admitted = self.writes.has(1.0, now) && self.written_bytes.has(bytes as f64, now);
        if admitted {
            self.writes.take(1, now);
            self.written_bytes.take(bytes, now);
        } else {
            self.counters.throttled_records += 1;
            self.throttled_keys =
                Some(self.throttled_keys.map_or((hash, hash), |(low, high)| (low.min(hash), high.max(hash))));
        }
        admitted
    }

    /// The caller takes the bytes that it has read from [`Traffic::read_bytes`].
    pub fn admit_read(&mut self, now: Instant) -> bool {
        let admitted = self.reads.has(1.0, now) && self.read_bytes.has(0.0, now);
        if admitted {
            self.reads.take(1, now);
        } else {
            self.counters.throttled_reads += 1;
        }
        admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_admits_aws_rates() {
        let (mut traffic, now) = (Traffic::default(), Instant::now());
        let after = |ms| now + Duration::from_millis(ms);
        assert_eq!((0..2000).filter(|_| traffic.admit_write(1, 10, now)).count(), 1000);
        assert_eq!((0..20).filter(|_| traffic.admit_write(9, 256 << 10, after(1000))).count(), 4);
        assert!(traffic.admit_write(1, 3 << 20, after(2000)) && !traffic.admit_write(1, 1, after(3900)));
        assert_eq!(traffic.throttled_keys, Some((1, 9)));
        assert_eq!((0..20).filter(|_| traffic.admit_read(now)).count(), 5);
        assert_eq!(traffic.read_bytes.take(10 << 20, after(1000)), Duration::from_secs(4));
        assert!(!traffic.admit_read(after(4900)) && traffic.admit_read(after(5100)));
    }
}
