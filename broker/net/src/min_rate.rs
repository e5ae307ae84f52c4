//! How fast a frame must arrive. A time limit for the whole frame would keep large ones from ever coming over a slow
//! line; so what counts is, as in HTTP servers, whether its sender keeps up a least rate.

use std::time::Duration;

use tokio::time::Instant;

/// What is asked of a sender.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// Bytes that must arrive in a second, on the whole.
    pub bytes_per_second: u32,
    /// How far the sender may fall behind that.
    pub slack: Duration,
}

/// One frame's progress.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    looked: Instant,
    received: usize,
    behind: Duration,
}

impl Progress {
    /// From now on, with `received` bytes already there.
    pub fn start(now: Instant, received: usize) -> Self {
        Self { looked: now, received, behind: Duration::ZERO }
    }

    /// Whether the sender keeps the pace, with `received` bytes there now. Bytes make up for time that was lost before
    /// them and never for time to come: whoever stops is noticed within the slack, however much he has sent.
    pub fn keeps(&mut self, pace: Pace, now: Instant, received: usize) -> bool {
        let new = received.saturating_sub(self.received);
        let earned = Duration::from_secs_f64(new as f64 / f64::from(pace.bytes_per_second));
        self.behind = (self.behind + (now - self.looked)).saturating_sub(earned);
        (self.looked, self.received) = (now, received);
        self.behind <= pace.slack
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACE: Pace = Pace { bytes_per_second: 1000, slack: Duration::from_secs(5) };

    /// Seconds until a sender of `bytes` in each second, who stops after `stops` seconds, is given up.
    fn given_up(bytes: usize, stops: u64) -> Option<u64> {
        let start = Instant::now();
        let mut progress = Progress::start(start, 0);
        (1..=1000).find(|second| {
            let received = bytes * stops.min(*second) as usize;
            !progress.keeps(PACE, start + Duration::from_secs(*second), received)
        })
    }

    #[test]
    fn only_the_rate_counts() {
        assert_eq!(given_up(1000, 1000), None);
        assert_eq!(given_up(0, 0), Some(6));
        assert_eq!(given_up(500, 1000), Some(11));
        assert_eq!(given_up(1_000_000, 100), Some(106), "what was sent fast earns no time");
    }
}
