//! Replication throttles (KIP-73; Kafka's `ReplicationQuotaManager`). The replicas listed in a topic's config are
//! limited to the broker's rate. ISR members are never throttled.

mod catch_up;

use millrace_metadata::config::list_items;
use millrace_metadata::image::Image;
use parking_lot::Mutex;

pub use catch_up::CatchUpThrottle;

pub const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
pub const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// Wildcard for all replicas of the topic.
const ALL: &str = "*";
/// A smaller response is not worth a round trip.
const MIN_RESPONSE_BYTES: i64 = 64 << 10;
/// Unused allowance accumulates for at most this long. Larger bursts would delay concurrent producers.
const BURST_MS: i64 = 20;
/// Allowances are counted in thousandths of a byte, so that low rates lose nothing to rounding.
const UNITS_PER_BYTE: i64 = 1000;

/// Whether the topic config `setting` lists the replica of `partition` on `broker`.
pub fn is_throttled_replica(image: &Image, topic: &str, setting: &str, partition: i32, broker: i32) -> bool {
    let Some(value) = image.topic_config(topic).and_then(|config| config.get(setting)) else {
        return false;
    };
    list_items(value).into_iter().any(|item| {
        let pair = item.split_once(':').map(|(p, b)| (p.trim().parse(), b.trim().parse()));
        item == ALL || pair == Some((Ok(partition), Ok(broker)))
    })
}

#[derive(Debug, Default)]
pub struct Throttles {
    /// Bytes sent to followers (`leader.replication.throttled.rate`).
    pub leader: Throttle,
    /// Bytes fetched from leaders (`follower.replication.throttled.rate`).
    pub follower: Throttle,
    /// Bytes sent to replicas outside the ISR while producers write.
    pub catch_up: CatchUpThrottle,
}

/// A token bucket that can go into debt. Nothing more is sent until the debt is repaid.
#[derive(Debug)]
pub struct Throttle {
    burst_ms: i64,
    state: Mutex<State>,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle::with_burst(BURST_MS)
    }
}

#[derive(Debug, Default)]
struct State {
    /// In thousandths of a byte. Negative while in debt.
    allowance: i64,
    /// Monotonic time of the last refill.
    refilled_ms: i64,
}

impl Throttle {
    /// Unused allowance accumulates for at most `burst_ms`.
    pub fn with_burst(burst_ms: i64) -> Throttle {
        Throttle { burst_ms, state: Mutex::default() }
    }

    /// Milliseconds until more may be sent at `rate` bytes per second.
    pub fn wait_ms(&self, rate: u64, now_ms: i64) -> u64 {
        let mut state = self.state.lock();
        let rate = state.refill(rate, now_ms, self.burst_ms);
        if state.allowance > 0 {
            return 0;
        }
        // Rounds up, so that the allowance is positive after the wait.
        ((1 - state.allowance) / rate + 1).unsigned_abs()
    }

    /// Byte limit of the next response: the allowance accumulated since the last one.
    pub fn max_response_bytes(&self, rate: u64, now_ms: i64) -> usize {
        let mut state = self.state.lock();
        state.refill(rate, now_ms, self.burst_ms);
        usize::try_from((state.allowance / UNITS_PER_BYTE).max(MIN_RESPONSE_BYTES)).unwrap_or(usize::MAX)
    }

    /// Charges transferred bytes.
    pub fn record(&self, bytes: usize, rate: u64, now_ms: i64) {
        let mut state = self.state.lock();
        state.refill(rate, now_ms, self.burst_ms);
        let units = i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(UNITS_PER_BYTE);
        state.allowance = state.allowance.saturating_sub(units);
    }
}

impl State {
    fn refill(&mut self, rate: u64, now_ms: i64, burst_ms: i64) -> i64 {
        let rate = i64::try_from(rate).unwrap_or(i64::MAX).max(1);
        let elapsed_ms = (now_ms - self.refilled_ms).max(0);
        self.refilled_ms = self.refilled_ms.max(now_ms);
        // A rate in bytes per second equals thousandths of a byte per millisecond.
        self.allowance =
            self.allowance.saturating_add(rate.saturating_mul(elapsed_ms)).min(rate.saturating_mul(burst_ms));
        rate
    }
}

#[doc(hidden)]
pub use crate::compat::in_replication_throttle::*;

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_metadata::record::{ConfigResource, Record};

    #[test]
    fn wait_time_follows_the_rate() {
        let throttle = Throttle::with_burst(1000);
        let start = 1_000_000;
        assert_eq!(throttle.wait_ms(1_000, start), 0);
        throttle.record(1_000, 1_000, start);
        assert!((1..=2).contains(&throttle.wait_ms(1_000, start)));
        throttle.record(3_000, 1_000, start + 10);
        let wait = throttle.wait_ms(1_000, start + 10);
        assert!((2_985..=3_005).contains(&wait), "{wait}");
        assert_eq!(throttle.wait_ms(1_000, start + 10 + 3_005), 0);
    }

    #[test]
    fn a_replica_that_fetches_whenever_allowed_sustains_the_rate() {
        const ROUND_TRIP_MS: i64 = 5;
        for rate in [100_000, 4 << 20, 200 << 20] {
            for batch_bytes in [1_000, 1 << 20] {
                let (throttle, mut now_ms, mut sent) = (Throttle::default(), 0, 0);
                while now_ms < 60_000 {
                    // A response holds whole batches, and at least one.
                    let bytes = (throttle.max_response_bytes(rate, now_ms) / batch_bytes).max(1) * batch_bytes;
                    throttle.record(bytes, rate, now_ms);
                    sent += bytes as u64;
                    now_ms += ROUND_TRIP_MS;
                    now_ms += throttle.wait_ms(rate, now_ms) as i64;
                }
                let sustained = sent * 1000 / now_ms as u64;
                assert!(sustained.abs_diff(rate) < rate / 100, "{sustained} of {rate} B/s, batches of {batch_bytes}");
            }
        }
    }

    #[test]
    fn allowance_is_capped_at_the_burst() {
        let throttle = Throttle::with_burst(1000);
        throttle.wait_ms(1_000, 1_000_000);
        throttle.record(2_000, 1_000, 9_000_000);
        assert!(throttle.wait_ms(1_000, 9_000_000) > 900);
    }

    #[test]
    fn throttled_replicas_match_by_pair_or_wildcard() {
        let mut image = Image::default();
        let mut set = |value: &str| {
            image.apply(&Record::config(ConfigResource::topic("t"), LEADER_REPLICAS, Some(value.to_owned())));
            image.clone()
        };
        let one = set("0:1, 2:3");
        assert!(is_throttled_replica(&one, "t", LEADER_REPLICAS, 2, 3));
        assert!(!is_throttled_replica(&one, "t", LEADER_REPLICAS, 2, 1));
        assert!(!is_throttled_replica(&one, "t", FOLLOWER_REPLICAS, 2, 3));
        assert!(!is_throttled_replica(&one, "other", LEADER_REPLICAS, 2, 3));
        assert!(is_throttled_replica(&set("*"), "t", LEADER_REPLICAS, 7, 7));
    }
}
