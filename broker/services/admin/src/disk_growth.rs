//! Estimates how fast data directories fill, from the last day's records.

use std::collections::BTreeMap;

use millrace_client::admin::log_dirs::{LogDir, ReplicaInfo};
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Broker, Client, TopicPartition, name_of};
use millrace_wire::messages::MetadataResponse;

use crate::error::Error;
use crate::timestamp::now_ms;

const HOUR_MS: i64 = 60 * 60 * 1000;
/// The window over which growth is measured.
const WINDOW_MS: i64 = 24 * HOUR_MS;
/// A shorter write history is too little for a forecast.
const MIN_HISTORY_MS: i64 = HOUR_MS;
const MILLION: i128 = 1_000_000;

/// Each partition's hourly growth, in parts per million of its size. Omits partitions that retention or eviction keeps at
/// a steady size.
pub struct Growth(BTreeMap<TopicPartition, i64>);

/// The measurements of one partition.
struct Sample {
    begin: i64,
    end: i64,
    /// The first offset written within the window, and its time.
    offset: i64,
    took_ms: i64,
}

impl Growth {
    /// Queries the partition leaders. Partitions without a leader are skipped.
    pub async fn fetch(client: &Client, metadata: &MetadataResponse, brokers: &[Broker]) -> Result<Growth, Error> {
        let now = now_ms();
        let led = led_by(brokers, metadata);
        let evicted = client.evicted_partitions(&led).await?;
        let is_local = |topic: &str, partition| !evicted.contains(&(topic.to_owned(), partition));
        let begins = client.list_offsets(&led, is_local, EARLIEST).await?;
        let ends = client.list_offsets(&led, is_local, LATEST).await?;
        let since = client.list_offsets_with_timestamps(&led, is_local, now - WINDOW_MS).await?;

        // Retention settings matter only if records were already deleted.
        let trimmed = |topic: &str, partition| begins.get(&(topic.to_owned(), partition)).is_some_and(|at| *at > 0);
        let oldest = client.list_offsets_with_timestamps(&led, trimmed, 0).await?;
        let names: Vec<String> = led.topics.iter().map(|topic| name_of(topic).to_owned()).collect();
        let keeps = client.topic_config(&names, "retention.ms").await?;
        let largest = client.topic_config(&names, "retention.bytes").await?;
        let limit = |of: &BTreeMap<String, String>, topic: &str| {
            of.get(topic).and_then(|value| value.parse().ok()).filter(|limit: &i64| *limit >= 0)
        };

        let gain = |(key, (offset, time)): (TopicPartition, (i64, i64))| {
            let seen = Sample { begin: *begins.get(&key)?, end: *ends.get(&key)?, offset, took_ms: now - time };
            let age_ms = oldest.get(&key).map_or(0, |(_, time)| now - time);
            let steady = seen.begin > 0 && is_steady(age_ms, limit(&keeps, &key.0), limit(&largest, &key.0));
            let gain = seen.gain().filter(|_| !steady)?;
            Some((key, gain))
        };
        Ok(Growth(since.into_iter().filter_map(gain).collect()))
    }

    /// A replica's growth in bytes per hour.
    pub fn of(&self, held: &ReplicaInfo) -> i64 {
        let gain = i128::from(held.bytes) * i128::from(self.0.get(&held.partition).copied().unwrap_or(0)) / MILLION;
        i64::try_from(gain).unwrap_or(i64::MAX)
    }

    /// Hours until the directory's disk is full. `None` if nothing grows or the disk size is not reported.
    pub fn hours_left(&self, dir: &LogDir) -> Option<i64> {
        let hourly = dir.replicas.iter().fold(0i64, |sum, held| sum.saturating_add(self.of(held)));
        dir.free_bytes?.checked_div(hourly)
    }
}

#[cfg(test)]
impl From<BTreeMap<TopicPartition, i64>> for Growth {
    fn from(gains: BTreeMap<TopicPartition, i64>) -> Growth {
        Growth(gains)
    }
}

fn led_by(brokers: &[Broker], metadata: &MetadataResponse) -> MetadataResponse {
    let mut led = metadata.clone();
    for topic in &mut led.topics {
        topic.partitions.retain(|partition| brokers.iter().any(|broker| broker.id == partition.leader_id.0));
    }
    led
}

/// Whether retention deletes as much as is written: the oldest record is about to expire, or the size limit is reached.
/// The retention arguments are the effective limits, `None` if unlimited.
fn is_steady(age_ms: i64, retention_ms: Option<i64>, retention_bytes: Option<i64>) -> bool {
    retention_bytes.is_some() || retention_ms.is_some_and(|limit| age_ms >= limit - limit / 10)
}

impl Sample {
    fn gain(&self) -> Option<i64> {
        let grows = self.offset >= 0 && self.end > self.begin && self.took_ms >= MIN_HISTORY_MS;
        let written = i128::from(self.end - self.offset) * MILLION * i128::from(HOUR_MS);
        grows.then(|| (written / i128::from(self.took_ms) / i128::from(self.end - self.begin)) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_estimated_from_the_last_day() {
        let gain = |begin, end, offset, took_ms| Sample { begin, end, offset, took_ms }.gain();
        // Half of the records were written within five hours.
        assert_eq!(gain(0, 1000, 500, 5 * HOUR_MS), Some(100_000));
        assert_eq!(gain(1000, 2000, 1500, 5 * HOUR_MS), Some(100_000));
        assert_eq!(gain(0, 1000, 500, MIN_HISTORY_MS - 1), None);
        assert_eq!(gain(0, 0, -1, 5 * HOUR_MS), None);
    }

    #[test]
    fn retention_keeps_a_partition_at_its_size() {
        let week = Some(7 * 24 * HOUR_MS);
        assert!(is_steady(7 * 24 * HOUR_MS, week, None) && is_steady(HOUR_MS, week, Some(1)));
        // Some records were deleted manually.
        assert!(!is_steady(24 * HOUR_MS, week, None) && !is_steady(24 * HOUR_MS, None, None));
    }
}
