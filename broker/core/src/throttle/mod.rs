//! Throttles of replication (KIP-73; Kafka's `ReplicationQuotaManager`): replicas that a topic lists move no faster
//! than a rate of the broker allows. Replicas in sync are never held back.

mod catch_up;

use millrace_metadata::config::list_items;
use millrace_metadata::image::Image;
use parking_lot::Mutex;

pub use catch_up::Pace;

/// Topic setting that lists the leaders' side.
pub const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
/// Topic setting that lists the followers' side.
pub const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// All replicas of the topic.
const ALL: &str = "*";
/// What is worth an answer, in bytes.
const LEAST_SLICE: i64 = 64 << 10;
/// For so long an allowance is saved up, in ms: what comes at once is felt by whoever writes meanwhile.
const BURST_MS: i64 = 20;
/// Allowances are counted in parts of a byte, so that nothing is lost at low rates.
const PARTS: i64 = 1000;

/// Whether `setting` of the topic lists the replica of `partition` on `broker`.
pub fn lists(image: &Image, topic: &str, setting: &str, partition: i32, broker: i32) -> bool {
    let Some(value) = image.topic_config(topic).and_then(|config| config.get(setting)) else {
        return false;
    };
    list_items(value).into_iter().any(|item| {
        let pair = item.split_once(':').map(|(p, b)| (p.trim().parse(), b.trim().parse()));
        item == ALL || pair == Some((Ok(partition), Ok(broker)))
    })
}

/// What holds replication back on a broker.
#[derive(Debug, Default)]
pub struct Throttles {
    /// What followers fetch here (`leader.replication.throttled.rate`).
    pub leader: Throttle,
    /// What is fetched from leaders (`follower.replication.throttled.rate`).
    pub follower: Throttle,
    /// What replicas that catch up fetch here while producers write.
    pub catch_up: Pace,
}

/// Counts bytes against a rate. What was too much is paid off before more goes.
#[derive(Debug)]
pub struct Throttle {
    burst_ms: i64,
    state: Mutex<State>,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle::saving(BURST_MS)
    }
}

#[derive(Debug, Default)]
struct State {
    /// What may go at once, in parts of a byte; below 0 when more went than was allowed.
    allowance: i64,
    /// Steady time of the last look, in ms.
    at_ms: i64,
}

impl Throttle {
    /// One whose allowance is saved up for this long, in ms.
    pub fn saving(burst_ms: i64) -> Throttle {
        Throttle { burst_ms, state: Mutex::default() }
    }

    /// Milliseconds until something may go at `rate` bytes per second, 0 for now.
    pub fn wait_ms(&self, rate: u64, now_ms: i64) -> u64 {
        let mut state = self.state.lock();
        let rate = state.refill(rate, now_ms, self.burst_ms);
        if state.allowance > 0 {
            return 0;
        }
        // Rounded up, so that there is an allowance when the time is over.
        ((1 - state.allowance) / rate + 1).unsigned_abs()
    }

    /// Bytes that one answer may bring when something may go: what was saved up since the last one.
    pub fn slice(&self, rate: u64, now_ms: i64) -> usize {
        let mut state = self.state.lock();
        state.refill(rate, now_ms, self.burst_ms);
        usize::try_from((state.allowance / PARTS).max(LEAST_SLICE)).unwrap_or(usize::MAX)
    }

    /// Counts `bytes` that went.
    pub fn record(&self, bytes: usize, rate: u64, now_ms: i64) {
        let mut state = self.state.lock();
        state.refill(rate, now_ms, self.burst_ms);
        let parts = i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(PARTS);
        state.allowance = state.allowance.saturating_sub(parts);
    }
}

impl State {
    fn refill(&mut self, rate: u64, now_ms: i64, burst_ms: i64) -> i64 {
        let rate = i64::try_from(rate).unwrap_or(i64::MAX).max(1);
        let passed = (now_ms - self.at_ms).max(0);
        self.at_ms = self.at_ms.max(now_ms);
        // Bytes per second are parts per ms.
        self.allowance = self.allowance.saturating_add(rate.saturating_mul(passed)).min(rate.saturating_mul(burst_ms));
        rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_metadata::record::{ConfigResource, Record};

    #[test]
    fn bytes_go_at_the_rate() {
        let throttle = Throttle::saving(1000);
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
                    let bytes = (throttle.slice(rate, now_ms) / batch_bytes).max(1) * batch_bytes;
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
    fn no_more_than_a_second_is_saved_up() {
        let throttle = Throttle::saving(1000);
        throttle.wait_ms(1_000, 1_000_000);
        throttle.record(2_000, 1_000, 9_000_000);
        assert!(throttle.wait_ms(1_000, 9_000_000) > 900);
    }

    #[test]
    fn replicas_are_listed_one_by_one_or_all() {
        let mut image = Image::default();
        let mut set = |value: &str| {
            image.apply(&Record::config(ConfigResource::topic("t"), LEADER_REPLICAS, Some(value.to_owned())));
            image.clone()
        };
        let one = set("0:1, 2:3");
        assert!(lists(&one, "t", LEADER_REPLICAS, 2, 3));
        assert!(!lists(&one, "t", LEADER_REPLICAS, 2, 1));
        assert!(!lists(&one, "t", FOLLOWER_REPLICAS, 2, 3));
        assert!(!lists(&one, "other", LEADER_REPLICAS, 2, 3));
        assert!(lists(&set("*"), "t", LEADER_REPLICAS, 7, 7));
    }
}
