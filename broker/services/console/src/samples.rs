//! The cluster's figures in the overview's plots. They are taken for each session, and only while the page is open.

use std::time::{Duration, Instant};

use millrace_admin::deadline::Deadline;
use millrace_admin::error::Error;
use millrace_admin::groups::lags;
use millrace_admin::lag::Lag;
use millrace_client::admin::log_dirs::LogDir;
use millrace_client::admin::offsets::LATEST;
use millrace_client::{Client, Offsets};

use crate::plot::Points;

/// How far back the plots reach.
pub const WINDOW: Duration = Duration::from_secs(300);
/// With [`WINDOW`], this bounds the number of points.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Totals at one moment. A field is `None` if the user may not see it, or a broker did not respond.
pub struct Reading {
    at: Instant,
    ends: Option<Offsets>,
    lag: Option<i64>,
    stored_bytes: Option<i64>,
    free_bytes: Option<i64>,
}

impl Reading {
    /// Stands for a reading that failed.
    pub fn unknown() -> Reading {
        Reading { at: Instant::now(), ends: None, lag: None, stored_bytes: None, free_bytes: None }
    }

    /// The disks need Describe on the cluster.
    pub async fn take(client: &Client, with_disks: bool) -> Result<Reading, Error> {
        let metadata = client.topics(&[]).await?;
        let ends = client.list_offsets(&metadata, |_, _| true, LATEST).await.ok();
        let at = Instant::now();
        let dirs = if with_disks { log_dirs(client).await.ok() } else { None };

        let lags = lags(client, Deadline::NONE).await?;
        let of_topics = lags.groups.iter().flat_map(|group| group.topics.values().copied());
        let lag = Lag::total(of_topics.chain([Some(Lag::default())])).map(|lag| lag.records);

        Ok(Reading {
            at,
            ends,
            lag: lag.filter(|_| lags.problems().next().is_none()),
            stored_bytes: dirs.as_ref().map(|dirs| dirs.iter().map(LogDir::used_bytes).sum()),
            free_bytes: dirs.iter().flatten().filter_map(|dir| dir.free_bytes).min(),
        })
    }
}

/// Fails if one broker does, because a partial sum would look like a drop.
async fn log_dirs(client: &Client) -> Result<Vec<LogDir>, Error> {
    let mut dirs = Vec::new();
    for broker in client.brokers().await? {
        dirs.extend(client.describe_log_dirs(&broker).await?);
    }
    Ok(dirs)
}

/// Rates are per second, since the previous reading.
#[derive(Clone, Copy)]
pub struct Point {
    pub records: Option<f64>,
    pub lag: Option<f64>,
    pub stored_bytes: Option<f64>,
    pub free_bytes: Option<f64>,
}

#[derive(Default)]
pub struct Samples {
    last: Option<Reading>,
    pub points: Points<Point>,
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
        let ends = before.as_ref().and_then(|before| before.ends.as_ref().zip(now.ends.as_ref()));
        self.points.retain(|(at, _)| now.at - *at <= WINDOW);

        let point = Point {
            records: ends.map(|(before, now)| appended(before, now) as f64 / seconds),
            lag: now.lag.map(|lag| lag as f64),
            stored_bytes: now.stored_bytes.map(|bytes| bytes as f64),
            free_bytes: now.free_bytes.map(|bytes| bytes as f64),
        };
        self.points.push_back((now.at, point));

        self.last = Some(now);
    }
}

/// Counts only partitions in both readings, so that one that comes back online causes no spike.
fn appended(before: &Offsets, now: &Offsets) -> i64 {
    now.iter().filter_map(|(key, end)| Some((end - before.get(key)?).max(0))).sum()
}
