//! The measurements behind the overview's plots. They are taken for each session, and only while the page is open.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use millrace_admin::deadline::Deadline;
use millrace_admin::error::Error;
use millrace_admin::groups::lags;
use millrace_client::admin::offsets::LATEST;
use millrace_client::{Client, Offsets};

use crate::host::{Counters, Host};

/// How far back the plots reach.
pub const WINDOW: Duration = Duration::from_secs(300);
/// With [`WINDOW`], this bounds the number of points.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Totals at one moment. A field is `None` if the user may not see it, or a broker did not respond.
pub struct Reading {
    at: Instant,
    ends: Option<Offsets>,
    counters: Option<Counters>,
    lag: Option<i64>,
    stored_bytes: Option<i64>,
    free_bytes: Option<i64>,
}

impl Reading {
    pub async fn take(client: &Client, host: &dyn Host) -> Result<Reading, Error> {
        let metadata = client.topics(&[]).await?;
        let ends = client.list_offsets(&metadata, |_, _| true, LATEST).await.ok();
        let at = Instant::now();
        let counters = host.counters();
        let mut dirs = Vec::new();
        for broker in client.brokers().await? {
            dirs.extend(client.describe_log_dirs(&broker).await.unwrap_or_default());
        }

        // DescribeLogDirs needs Describe on the cluster, which therefore also guards the broker's counters.
        let may_describe = !dirs.is_empty();
        let lags = lags(client, Deadline::NONE).await?;
        let lag = lags
            .groups
            .iter()
            .flat_map(|group| group.topics.values())
            .try_fold(0, |sum: i64, lag| Some(sum.saturating_add((*lag)?.records)));

        Ok(Reading {
            at,
            ends,
            counters: may_describe.then_some(counters),
            lag: lag.filter(|_| lags.problems().next().is_none()),
            stored_bytes: may_describe.then(|| dirs.iter().map(|dir| dir.used_bytes()).sum()),
            free_bytes: dirs.iter().filter_map(|dir| dir.free_bytes).min(),
        })
    }
}

/// Rates are per second, since the previous reading.
#[derive(Clone, Copy)]
pub struct Point {
    pub at: Instant,
    pub records: Option<f64>,
    pub bytes_in: Option<f64>,
    pub bytes_out: Option<f64>,
    pub median_ms: Option<f64>,
    pub p99_ms: Option<f64>,
    pub lag: Option<f64>,
    pub stored_bytes: Option<f64>,
    pub free_bytes: Option<f64>,
}

#[derive(Default)]
pub struct Samples {
    last: Option<Reading>,
    /// Oldest first.
    pub points: VecDeque<Point>,
}

impl Samples {
    pub fn is_due(&self) -> bool {
        self.last.as_ref().is_none_or(|last| last.at.elapsed() >= MIN_INTERVAL)
    }

    pub fn add(&mut self, now: Reading) {
        // Another tab of the same session may have been faster.
        if self.last.as_ref().is_some_and(|last| now.at < last.at + MIN_INTERVAL) {
            return;
        }

        let before = self.last.take().filter(|before| now.at - before.at < WINDOW);
        let seconds = before.as_ref().map_or(1.0, |before| (now.at - before.at).as_secs_f64());
        let counters = before.as_ref().and_then(|before| before.counters.as_ref().zip(now.counters.as_ref()));
        let ends = before.as_ref().and_then(|before| before.ends.as_ref().zip(now.ends.as_ref()));
        let rate = |of: fn(&Counters) -> u64| counters.map(|(a, b)| of(b).saturating_sub(of(a)) as f64 / seconds);
        let latency = |share| counters.and_then(|(a, b)| quantile_ms(&a.produce_times, &b.produce_times, share));
        self.points.retain(|point| now.at - point.at <= WINDOW);

        self.points.push_back(Point {
            at: now.at,
            records: ends.map(|(before, now)| appended(before, now) as f64 / seconds),
            bytes_in: rate(|counters| counters.bytes_in),
            bytes_out: rate(|counters| counters.bytes_out),
            median_ms: latency(0.5),
            p99_ms: latency(0.99),
            lag: now.lag.map(|lag| lag as f64),
            stored_bytes: now.stored_bytes.map(|bytes| bytes as f64),
            free_bytes: now.free_bytes.map(|bytes| bytes as f64),
        });

        self.last = Some(now);
    }
}

/// Counts only partitions in both readings, so that one that comes back online causes no spike.
fn appended(before: &Offsets, now: &Offsets) -> i64 {
    now.iter().filter_map(|(key, end)| Some((end - before.get(key)?).max(0))).sum()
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
    fn quantiles_cover_only_the_requests_between_readings() {
        let (before, now) = ([(0.5, 1000), (1.0, 0)], [(0.5, 1000), (1.0, 10)]);
        assert_eq!(quantile_ms(&before, &now, 0.5), Some(750.0));
        assert_eq!(quantile_ms(&now, &now, 0.5), None);
    }
}
