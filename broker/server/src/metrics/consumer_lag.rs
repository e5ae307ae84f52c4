//! Consumer lag in records and in seconds, as `millrace_admin::lag` defines it.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_admin::lag::Lag;
use millrace_config::Level;
use millrace_core::Broker;
use millrace_groups::types::{GroupReport, TopicReport};
use millrace_metadata::{Image, TopicId};
use millrace_wire::extensions::UnreadRange;

use super::exposition::Page;
use super::jmx_names::EXPORTER;
use super::series::Series;
use super::share_groups::ShareReport;
use super::unread::{Position, UnreadCache};

const MS: f64 = 1000.0;

const fn lag(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.consumer.group", "ConsumerLagMetrics", bean)
}

const SUM: Series = lag("millrace_group_lag", "Consumer lag of a group in a topic, in records.", "SumOffsetLag");
const MAX: Series =
    lag("millrace_group_max_lag", "Largest lag of a group in any partition of a topic, in records.", "MaxOffsetLag");
const MAX_SECONDS: Series = lag(
    "millrace_group_max_lag_seconds",
    "Age of the oldest record of a topic that a group has yet to receive.",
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
    "Age of the oldest record of a partition that a group has yet to receive.",
    "EstimatedTimeLag",
)
.at(Level::PerTopicPerPartition);

const OFFSET: Series =
    Series::foreign("kafka", EXPORTER, "kafka_consumergroup_current_offset").at(Level::PerTopicPerPartition);

/// The offsets of a KCL application or an event source mapping in one topic.
pub struct AwsReport {
    pub group: Arc<str>,
    pub topic: TopicReport,
    /// Whether a Kafka group has the same labels.
    pub is_shadowed: bool,
}

/// By consumer, topic and partition.
pub type AwsRanges<'a> = BTreeMap<(&'a str, &'a str, i32), UnreadRange>;

/// A group's positions in a topic.
struct Row<'a> {
    group: &'a str,
    topic: &'a str,
    positions: Vec<Position<'a>>,
    /// See [`ShareReport::finished`].
    finished: Option<&'a BTreeMap<i32, i64>>,
}

impl<'a> Row<'a> {
    /// Ignores the offsets of a deleted topic with the same name.
    fn new(image: &Image, group: &'a Arc<str>, report: &'a TopicReport) -> Row<'a> {
        let mut row = Row { group, topic: &report.topic, positions: Vec::new(), finished: None };
        let Some(topic) = image.topic(&report.topic) else { return row };

        for (index, _, offset) in report.offsets.iter().filter(|(_, id, _)| [topic.id, TopicId::default()].contains(id))
        {
            row.positions.push(Position { group, key: (topic.id, *index), offset: *offset, range: None });
        }
        row
    }

    fn lag(&self, position: &Position<'_>) -> Option<Lag> {
        let range = position.range.as_ref()?;
        let lag = Lag::of(position.offset, range);
        let finished = self.finished.and_then(|all| all.get(&position.key.1));
        Some(finished.map_or(lag, |finished| lag.at_most(range.high_watermark - position.offset - finished)))
    }

    fn total(&self) -> Option<Lag> {
        Lag::total(self.positions.iter().map(|position| self.lag(position)))
    }
}

/// Adds the lag of each group in each topic. Returns what the consumers in `aws` have yet to receive.
pub fn collect<'a>(
    page: &mut Page<'_>,
    broker: &Broker,
    cache: &mut UnreadCache,
    groups: &'a [GroupReport],
    shared: &'a [ShareReport],
    aws: &'a [AwsReport],
) -> AwsRanges<'a> {
    let image = broker.image();
    let mut rows = Vec::new();
    let mut uncommitted = Vec::new();
    for group in groups {
        for report in group.topics.iter().filter(|report| page.shows_topic(&report.topic)) {
            let row = Row::new(&image, &group.group_id, report);
            if let Some(topic) = image.topic(&report.topic).filter(|_| !row.positions.is_empty()) {
                let labels = [("group", row.group), ("topic", row.topic)];
                uncommitted.push((labels, topic.partitions.len().saturating_sub(row.positions.len())));
            }
            rows.push(row);
        }
    }

    for ShareReport { group, topic, finished } in shared.iter().filter(|report| page.shows_topic(&report.topic.topic)) {
        rows.push(Row { finished: Some(finished), ..Row::new(&image, group, topic) });
    }
    let mut aws_rows: Vec<Row<'_>> = aws.iter().map(|report| Row::new(&image, &report.group, &report.topic)).collect();
    cache.resolve(broker, rows.iter_mut().chain(&mut aws_rows).flat_map(|row| &mut row.positions).collect());

    let mut aws_ranges = AwsRanges::new();
    for (row, report) in aws_rows.into_iter().zip(aws) {
        for position in &row.positions {
            aws_ranges.extend(position.range.clone().map(|range| ((row.group, row.topic, position.key.1), range)));
        }
        if !report.is_shadowed && page.shows_topic(row.topic) {
            rows.push(row);
        }
    }

    write_series(page, &rows, broker.clock.now_ms());
    page.many(&UNCOMMITTED, |out| uncommitted.iter().for_each(|(labels, count)| out.put(labels, *count as f64)));
    aws_ranges
}

/// An unknown value has no sample.
fn write_series(page: &mut Page<'_>, rows: &[Row<'_>], now_ms: i64) {
    let records = |lag: Option<Lag>| Some(lag?.records as f64);
    let seconds = |lag: Option<Lag>| Some(lag?.age_ms(now_ms)? as f64 / MS);
    let largest =
        |row: &Row<'_>| row.total().and(row.positions.iter().filter_map(|it| row.lag(it)).max_by_key(|it| it.records));

    let mut of_topics = |series: &Series, value: &dyn Fn(&Row<'_>) -> Option<f64>| {
        page.many(series, |out| {
            for (row, value) in rows.iter().filter_map(|row| Some((row, value(row)?))) {
                out.put(&[("group", row.group), ("topic", row.topic)], value);
            }
        });
    };
    of_topics(&SUM, &|row| records(row.total()));
    of_topics(&MAX, &|row| records(largest(row)));
    of_topics(&MAX_SECONDS, &|row| seconds(row.total()));

    let mut of_partitions = |series: &Series, value: &dyn Fn(&Row<'_>, &Position<'_>) -> Option<f64>| {
        page.many(series, |out| {
            for row in rows {
                for (position, value) in row.positions.iter().filter_map(|it| Some((it, value(row, it)?))) {
                    let partition = position.key.1.to_string();
                    out.put(&[("group", row.group), ("topic", row.topic), ("partition", &partition)], value);
                }
            }
        });
    };
    of_partitions(&EACH, &|row, position| records(row.lag(position)));
    of_partitions(&EACH_SECONDS, &|row, position| seconds(row.lag(position)));
    of_partitions(&OFFSET, &|_, position| Some(position.offset as f64));
}
