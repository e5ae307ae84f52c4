//! Consumer lag, in offsets (high watermark minus committed offset) and in seconds (age of the first uncommitted
//! record).
//!
//! The age comes from the batch timestamp in the log's index. A lookup may read from disk, so it runs only for lagging
//! partitions, once per offset, and a limited number of times per scrape; the other partitions report their cached
//! value. Leaders of partitions without a local replica are queried periodically.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_config::Level;
use millrace_core::Broker;
use millrace_core::replication::{OffsetInfo, OffsetLookup, RemoteOffsets};
use millrace_groups::types::{GroupReport, TopicReport};
use millrace_metadata::{Image, TopicId};
use millrace_replica::Partition;
use tokio::runtime::Handle;

use super::exposition::Page;
use super::jmx_names::EXPORTER;
use super::series::Series;
use super::share_groups::ShareReport;

/// Timestamp lookups per scrape.
const MAX_LOOKUPS: usize = 200;
/// The minimum interval between queries to other brokers.
const REMOTE_QUERY_INTERVAL: Duration = Duration::from_secs(10);
const MS: f64 = 1000.0;

const fn lag(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.consumer.group", "ConsumerLagMetrics", bean)
}

const SUM: Series = lag("millrace_group_lag", "Consumer lag of a group in a topic, in records.", "SumOffsetLag");
const MAX: Series =
    lag("millrace_group_max_lag", "Largest lag of a group in any partition of a topic, in records.", "MaxOffsetLag");
const MAX_SECONDS: Series = lag(
    "millrace_group_max_lag_seconds",
    "Age of the oldest record of a topic that a group has not committed.",
    "EstimatedMaxTimeLag",
);
const UNCOMMITTED: Series = Series::gauge(
    "millrace_group_uncommitted_partitions",
    "Partitions of a topic in which a group has no committed offset, and which its lag therefore omits.",
);
const EACH: Series =
    lag("millrace_group_partition_lag", "Consumer lag of a group in a partition, in records.", "OffsetLag")
        .at(Level::PerTopicPerPartition);
const EACH_SECONDS: Series = lag(
    "millrace_group_partition_lag_seconds",
    "Age of the oldest record of a partition that a group has not committed.",
    "EstimatedTimeLag",
)
.at(Level::PerTopicPerPartition);

const OFFSET: Series =
    Series::foreign("kafka", EXPORTER, "kafka_consumergroup_current_offset").at(Level::PerTopicPerPartition);

/// Topic and partition.
pub type PartitionKey = (TopicId, i32);

/// The cached timestamp of a group's first uncommitted record.
#[derive(Debug, Clone, Copy)]
struct CachedTimestamp {
    /// The committed offset at the time of the lookup.
    offset: i64,
    /// Milliseconds since the Unix epoch.
    ms: Option<i64>,
    /// Number of the scrape that looked it up.
    scrape: u64,
}

/// The offsets of a KCL application or an event source mapping in one topic.
pub struct AwsReport {
    pub group: Arc<str>,
    pub topic: TopicReport,
    /// Whether a Kafka group has the same labels.
    pub is_shadowed: bool,
}

/// State kept between scrapes.
#[derive(Default)]
pub struct Lags {
    scrape: u64,
    known: HashMap<(Arc<str>, PartitionKey), CachedTimestamp>,
    remote: RemoteOffsets,
    /// The last results from remote leaders, each for the lowest committed offset.
    remote_results: BTreeMap<PartitionKey, (i64, OffsetInfo)>,
    last_query: Option<Instant>,
}

/// A group's position in a partition.
struct Position {
    key: PartitionKey,
    /// The local replica, if any.
    local: Option<Arc<Partition>>,
    offset: i64,
    lag: i64,
    ms: Option<i64>,
}

/// A group's positions in a topic.
struct Row<'a> {
    group: &'a Arc<str>,
    topic: &'a str,
    positions: Vec<Position>,
    /// See [`ShareReport::finished`].
    finished: Option<&'a BTreeMap<i32, i64>>,
}

impl Lags {
    /// Adds the lag of each group in each topic. Returns the end offsets of the partitions that `aws` reads.
    pub fn collect(
        &mut self,
        page: &mut Page<'_>,
        broker: &Broker,
        groups: &[GroupReport],
        shared: &[ShareReport],
        aws: &[AwsReport],
    ) -> BTreeMap<PartitionKey, i64> {
        let image = broker.image();
        let mut rows = Vec::new();
        let mut uncommitted = Vec::new();
        for group in groups {
            for report in group.topics.iter().filter(|report| page.shows_topic(&report.topic)) {
                let positions = positions(broker, &image, report);
                if let Some(topic) = image.topic(&report.topic).filter(|_| !positions.is_empty()) {
                    let labels = [("group", &*group.group_id), ("topic", &*report.topic)];
                    uncommitted.push((labels, topic.partitions.len().saturating_sub(positions.len())));
                }
                rows.push(Row { group: &group.group_id, topic: &report.topic, positions, finished: None });
            }
        }

        for ShareReport { group, topic, finished } in shared.iter().filter(|r| page.shows_topic(&r.topic.topic)) {
            let positions = positions(broker, &image, topic);
            rows.push(Row { group, topic: &topic.topic, positions, finished: Some(finished) });
        }
        let first_aws_row = rows.len();
        for AwsReport { group, topic, .. } in aws {
            rows.push(Row { group, topic: &topic.topic, positions: positions(broker, &image, topic), finished: None });
        }

        self.query_remote_leaders(broker, &mut rows);
        let of_aws = rows[first_aws_row..].iter().flat_map(|row| &row.positions);
        let ends = of_aws.map(|position| (position.key, position.offset + position.lag)).collect();
        for (row, _) in
            rows[first_aws_row..].iter_mut().zip(aws).filter(|(row, it)| it.is_shadowed || !page.shows_topic(row.topic))
        {
            row.positions.clear();
        }

        for Row { positions, finished, .. } in &mut rows {
            for position in positions {
                position.lag = (position.lag - finished.and_then(|all| all.get(&position.key.1)).unwrap_or(&0)).max(0);
            }
        }

        rows.retain(|row| !row.positions.is_empty());
        self.resolve_timestamps(&mut rows);
        write_series(page, &rows, broker.clock.now_ms());
        page.many(&UNCOMMITTED, |out| uncommitted.iter().for_each(|(labels, count)| out.put(labels, *count as f64)));
        ends
    }

    /// Queries the leaders of partitions without a local replica, and drops the partitions that they do not report.
    fn query_remote_leaders(&mut self, broker: &Broker, rows: &mut [Row<'_>]) {
        let mut lowest: BTreeMap<PartitionKey, i64> = BTreeMap::new();
        for position in rows.iter().flat_map(|row| &row.positions).filter(|position| position.local.is_none()) {
            let offset = lowest.entry(position.key).or_insert(position.offset);
            *offset = position.offset.min(*offset);
        }

        let is_due = self.last_query.is_none_or(|last_query| last_query.elapsed() >= REMOTE_QUERY_INTERVAL);
        if is_due && !lowest.is_empty() {
            let wanted = lowest.iter().map(|((topic, index), offset)| OffsetLookup {
                topic: *topic,
                index: *index,
                offset: *offset,
            });
            let wanted: Vec<OffsetLookup> = wanted.collect();
            // A scrape runs on its own thread, so it may block.
            let seen = Handle::current().block_on(self.remote.look_up(broker, &wanted));
            self.remote_results =
                seen.into_iter().map(|(one, result)| ((one.topic, one.index), (one.offset, result))).collect();
            self.last_query = Some(Instant::now());
        }

        for row in rows {
            row.positions.retain_mut(|position| {
                if position.local.is_some() {
                    return true;
                }
                let Some((_, result)) = self.remote_results.get(&position.key) else { return false };
                position.lag = (result.high_watermark - position.offset).max(0);
                true
            });
        }
    }

    /// Fills in the timestamps of lagging partitions.
    fn resolve_timestamps(&mut self, rows: &mut [Row<'_>]) {
        self.scrape += 1;
        let mut before = std::mem::take(&mut self.known);
        let mut lagging = Vec::new();
        for row in rows {
            for position in row.positions.iter_mut().filter(|position| position.lag > 0) {
                let key = (row.group.clone(), position.key);
                let known = before.remove(&key);
                lagging.push((key, known, position));
            }
        }

        // Refresh the oldest cache entries first.
        lagging.sort_by_key(|(_, known, _): &(_, Option<CachedTimestamp>, _)| known.map(|known| known.scrape));
        let mut left = MAX_LOOKUPS;
        for (key, known, position) in lagging {
            let cached = match known {
                Some(known) if known.offset == position.offset => Some(known),
                known if left == 0 => known,
                known => {
                    left -= 1;
                    self.look_up(position).or(known)
                }
            };

            if let Some(cached) = cached {
                position.ms = cached.ms;
                self.known.insert(key, cached);
            }
        }
    }

    fn look_up(&self, position: &Position) -> Option<CachedTimestamp> {
        let ms = match &position.local {
            Some(partition) => partition.log().timestamp_near(position.offset).ok()?,
            None => match self.remote_results.get(&position.key) {
                Some((offset, result)) if *offset == position.offset => Some(result.timestamp_ms?),
                _ => return None,
            },
        };
        Some(CachedTimestamp { offset: position.offset, ms, scrape: self.scrape })
    }
}

/// The group's position in each partition. Ignores offsets of a deleted topic with the same name.
fn positions(broker: &Broker, image: &Image, report: &TopicReport) -> Vec<Position> {
    let Some(topic) = image.topic(&report.topic) else { return Vec::new() };
    let of_this = |id: TopicId| id == topic.id || id == TopicId::default();
    let offsets = report.offsets.iter().filter(|(_, id, _)| of_this(*id));
    let position = |(index, _, offset): &(i32, TopicId, i64)| {
        let local = broker.replicas.partition_by_id(&topic.id, *index).ok();
        let lag = local.as_ref().map_or(0, |partition| (partition.high_watermark() - offset).max(0));
        Position { key: (topic.id, *index), local, offset: *offset, lag, ms: None }
    };
    offsets.map(position).collect()
}

fn write_series(page: &mut Page<'_>, rows: &[Row<'_>], now_ms: i64) {
    let seconds = |position: &Position| position.ms.map_or(0.0, |ms| (now_ms - ms).max(0) as f64 / MS);
    let mut each = |series: &Series, value: &dyn Fn(&Row<'_>) -> f64| {
        page.many(series, |out| {
            for row in rows.iter() {
                out.put(&[("group", row.group), ("topic", row.topic)], value(row));
            }
        });
    };

    each(&SUM, &|row| row.positions.iter().map(|position| position.lag).sum::<i64>() as f64);
    each(&MAX, &|row| row.positions.iter().map(|position| position.lag).max().unwrap_or(0) as f64);
    each(&MAX_SECONDS, &|row| row.positions.iter().map(seconds).fold(0.0, f64::max));

    let mut single = |series: &Series, value: &dyn Fn(&Position) -> f64| {
        page.many(series, |out| {
            for (row, position) in rows.iter().flat_map(|row| row.positions.iter().map(move |position| (row, position)))
            {
                let partition = position.key.1.to_string();
                let labels = [("group", &**row.group), ("topic", row.topic), ("partition", &*partition)];
                out.put(&labels, value(position));
            }
        });
    };

    single(&EACH, &|position| position.lag as f64);
    single(&EACH_SECONDS, &seconds);
    single(&OFFSET, &|position| position.offset as f64);
}
