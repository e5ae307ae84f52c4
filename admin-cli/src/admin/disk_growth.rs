//! How fast data directories fill up, as the records of the last day tell it.

use std::collections::BTreeMap;

use millrace_client::admin::log_dirs::{LogDir, ReplicaInfo};
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Broker, Client, TopicPartition, name_of};
use millrace_wire::kp::messages::MetadataResponse;

use crate::error::Error;
use crate::timestamp::now_ms;

const HOUR_MS: i64 = 60 * 60 * 1000;
/// Records of the last day tell how fast a partition grows.
const WINDOW_MS: i64 = 24 * HOUR_MS;
/// A partition that is written for less than this says nothing about the next days.
const LEAST_MS: i64 = HOUR_MS;
const MILLION: i128 = 1_000_000;

/// How much of itself each partition gains in an hour, in parts of a million. One that retention keeps at its size is not
/// there.
pub struct Growth(BTreeMap<TopicPartition, i64>);

/// What is known of one partition.
struct Seen {
    begin: i64,
    end: i64,
    /// First offset that was written within the window, and since when.
    offset: i64,
    took_ms: i64,
}

impl Growth {
    /// Asks those brokers that lead; partitions of others cannot be asked for.
    pub async fn look(client: &Client, metadata: &MetadataResponse, brokers: &[Broker]) -> Result<Growth, Error> {
        let now = now_ms();
        let led = led_by(brokers, metadata);
        let begins = client.list_offsets(&led, |_, _| true, EARLIEST).await?;
        let ends = client.list_offsets(&led, |_, _| true, LATEST).await?;
        let since = client.list_offsets_with_timestamps(&led, |_, _| true, now - WINDOW_MS).await?;
        // Only where something was deleted already it matters why.
        let trimmed = |topic: &str, partition| begins.get(&(topic.to_owned(), partition)).is_some_and(|at| *at > 0);
        let oldest = client.list_offsets_with_timestamps(&led, trimmed, 0).await?;
        let names: Vec<String> = led.topics.iter().map(|topic| name_of(topic).to_owned()).collect();
        let keeps = client.topic_config(&names, "retention.ms").await?;
        let largest = client.topic_config(&names, "retention.bytes").await?;
        let limit = |of: &BTreeMap<String, String>, topic: &str| {
            of.get(topic).and_then(|value| value.parse().ok()).filter(|limit: &i64| *limit >= 0)
        };
        let gain = |(key, (offset, time)): (TopicPartition, (i64, i64))| {
            let seen = Seen { begin: *begins.get(&key)?, end: *ends.get(&key)?, offset, took_ms: now - time };
            let age_ms = oldest.get(&key).map_or(0, |(_, time)| now - time);
            let steady = seen.begin > 0 && is_steady(age_ms, limit(&keeps, &key.0), limit(&largest, &key.0));
            let gain = seen.gain().filter(|_| !steady)?;
            Some((key, gain))
        };
        Ok(Growth(since.into_iter().filter_map(gain).collect()))
    }

    /// Bytes that a replica gains in an hour.
    pub fn of(&self, held: &ReplicaInfo) -> i64 {
        let gain = i128::from(held.bytes) * i128::from(self.0.get(&held.partition).copied().unwrap_or(0)) / MILLION;
        i64::try_from(gain).unwrap_or(i64::MAX)
    }

    /// Hours until the disk under a directory is full; none if nothing grows there, or if the broker does not tell its size.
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

/// Whether retention deletes as much as comes in: the oldest record is about to go, or size is the limit. `retention`s: those
/// in force, none for no limit.
fn is_steady(age_ms: i64, retention_ms: Option<i64>, retention_bytes: Option<i64>) -> bool {
    retention_bytes.is_some() || retention_ms.is_some_and(|limit| age_ms >= limit - limit / 10)
}

impl Seen {
    fn gain(&self) -> Option<i64> {
        let grows = self.offset >= 0 && self.end > self.begin && self.took_ms >= LEAST_MS;
        let written = i128::from(self.end - self.offset) * MILLION * i128::from(HOUR_MS);
        grows.then(|| (written / i128::from(self.took_ms) / i128::from(self.end - self.begin)) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_day_tells_how_fast_a_partition_grows() {
        let gain = |begin, end, offset, took_ms| Seen { begin, end, offset, took_ms }.gain();
        // Half of it came within five hours.
        assert_eq!(gain(0, 1000, 500, 5 * HOUR_MS), Some(100_000));
        assert_eq!(gain(1000, 2000, 1500, 5 * HOUR_MS), Some(100_000));
        assert_eq!(gain(0, 1000, 500, LEAST_MS - 1), None);
        assert_eq!(gain(0, 0, -1, 5 * HOUR_MS), None);
    }

    #[test]
    fn retention_keeps_a_partition_at_its_size() {
        let week = Some(7 * 24 * HOUR_MS);
        assert!(is_steady(7 * 24 * HOUR_MS, week, None) && is_steady(HOUR_MS, week, Some(1)));
        // Somebody deleted some records by hand.
        assert!(!is_steady(24 * HOUR_MS, week, None) && !is_steady(24 * HOUR_MS, None, None));
    }
}
