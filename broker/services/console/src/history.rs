//! This broker's traffic over the last half hour, from its own counters. Recording it sends no request.

use std::time::{Duration, Instant};

use crate::host::Counters;
use crate::plot::Points;

pub const INTERVAL: Duration = Duration::from_secs(5);
pub const WINDOW: Duration = Duration::from_secs(30 * 60);
const MAX_POINTS: usize = (WINDOW.as_secs() / INTERVAL.as_secs()) as usize;

/// Rates are per second, since the previous point.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub records: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    /// `None` without Produce requests.
    pub median_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

#[derive(Default)]
pub struct History {
    last: Option<(Instant, Counters)>,
    pub points: Points<Traffic>,
}

impl History {
    pub fn add(&mut self, at: Instant, now: Counters) {
        if let Some((since, before)) = self.last.take() {
            let seconds = (at - since).as_secs_f64();
            let rate = |of: fn(&Counters) -> u64| of(&now).saturating_sub(of(&before)) as f64 / seconds;
            let latency = |share| quantile_ms(&before.produce_times, &now.produce_times, share);
            let traffic = Traffic {
                records: rate(|counters| counters.records_in),
                bytes_in: rate(|counters| counters.bytes_in),
                bytes_out: rate(|counters| counters.bytes_out),
                median_ms: latency(0.5),
                p99_ms: latency(0.99),
            };

            if self.points.len() == MAX_POINTS {
                self.points.pop_front();
            }
            self.points.push_back((at, traffic));
        }

        self.last = Some((at, now));
    }
}

/// Of the requests between two readings, interpolated within a bucket. `None` if there were none.
fn quantile_ms(before: &[(f64, u64)], now: &[(f64, u64)], share: f64) -> Option<f64> {
    let earlier = before.iter().map(|(_, count)| *count).chain(std::iter::repeat(0));
    let buckets: Vec<_> = now.iter().zip(earlier).map(|((bound, b), a)| (*bound, b.saturating_sub(a) as f64)).collect();
    let mut rank = share * buckets.iter().map(|(_, count)| count).sum::<f64>();
    let mut lower = 0.0;

    for (upper, count) in buckets {
        if count > 0.0 && rank <= count {
            return Some(1000.0 * (lower + (upper - lower) * rank / count));
        }
        rank -= count;
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_points_are_kept() {
        let start = Instant::now();
        let mut history = History::default();
        for step in 0..2 * MAX_POINTS as u32 {
            history.add(start + INTERVAL * step, Counters { records_in: u64::from(step) * 50, ..Counters::default() });
        }
        assert_eq!(history.points.len(), MAX_POINTS);
        assert_eq!(history.points[0].1.records.round() as i64, 10);
    }

    #[test]
    fn quantiles_cover_only_the_requests_between_readings() {
        let (before, now) = ([(0.5, 1000), (1.0, 0)], [(0.5, 1000), (1.0, 10)]);
        assert_eq!(quantile_ms(&before, &now, 0.5), Some(750.0));
        assert_eq!(quantile_ms(&now, &now, 0.5), None);
    }
}
