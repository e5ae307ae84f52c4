//! Each partition on this broker.

use std::sync::Arc;

use millrace_config::Level;
use millrace_core::Broker;
use millrace_replica::Partition;

use super::exposition::Page;
use super::jmx_names::EXPORTER;
use super::series::Series;

const fn log(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.log", "Log", bean).at(Level::PerTopicPerPartition)
}

const SIZE: Series = log("millrace_partition_bytes", "Bytes of the record batches that are kept.", "Size");
const START: Series = log("millrace_partition_start_offset", "First offset that can be read.", "LogStartOffset");
const END: Series = log("millrace_partition_end_offset", "Offset that the next record gets.", "LogEndOffset");
const UNDER: Series =
    Series::gauge("millrace_partition_under_replicated", "1 if a partition that is led here has replicas out of sync.")
        .bean("kafka.cluster", "Partition", "UnderReplicated")
        .at(Level::PerTopicPerPartition);

const fn foreign(domain: &'static str, kind: &'static str, name: &'static str) -> Series {
    Series::foreign(domain, kind, name).at(Level::PerTopicPerPartition)
}

const fn exported(name: &'static str) -> Series {
    foreign("kafka", EXPORTER, name)
}

const UNDER_MIN: Series = foreign("kafka.cluster", "Partition", "UnderMinIsr");
const AT_MIN: Series = foreign("kafka.cluster", "Partition", "AtMinIsr");
const REPLICAS: Series = foreign("kafka.cluster", "Partition", "ReplicasCount");
const EXPORTED: [(Series, Value); 5] = [
    (exported("kafka_topic_partition_oldest_offset"), |found| found.led.map(|_| found.start)),
    (exported("kafka_topic_partition_replicas"), |found| i64::try_from(found.led?.1).ok()),
    (exported("kafka_topic_partition_in_sync_replica"), |found| i64::try_from(found.led?.0).ok()),
    (exported("kafka_topic_partition_under_replicated_partition"), |found| {
        found.led.map(|(in_sync, replicas, _)| i64::from(in_sync < replicas))
    }),
    (exported("kafka_topic_partition_current_offset"), |found| found.led.map(|_| found.partition.high_watermark())),
];

/// A number of a partition, where there is one.
type Value = fn(&Found) -> Option<i64>;

/// A partition and what was found of it.
struct Found {
    partition: Arc<Partition>,
    index: String,
    start: i64,
    end: i64,
    bytes: u64,
    /// How many are in sync, how many there are, and how many must be in sync; only where this broker leads.
    led: Option<(usize, usize, usize)>,
}

fn look(partition: Arc<Partition>) -> Found {
    let bounds = partition.log().bounds();
    let led = partition.is_leader().then(|| {
        let state = partition.state();
        let (in_sync, replicas) = (state.isr.len(), state.replicas.len());
        let least = usize::try_from(partition.log().config().min_insync_replicas).unwrap_or(1).min(replicas);
        (in_sync, replicas, least)
    });
    let index = partition.index().to_string();
    Found { start: bounds.log_start, end: bounds.end, bytes: bounds.bytes, led, index, partition }
}

/// Adds the series of single partitions.
pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    if !page.shows(Level::PerTopicPerPartition) {
        return;
    }
    let all = broker.replicas.partitions().into_iter();
    let shown: Vec<Found> = all.filter(|partition| page.shows_topic(partition.topic())).map(look).collect();
    let series: [(&Series, Value); 7] = [
        (&SIZE, |found| i64::try_from(found.bytes).ok()),
        (&START, |found| Some(found.start)),
        (&END, |found| Some(found.end)),
        (&UNDER, |found| found.led.map(|(in_sync, replicas, _)| i64::from(in_sync < replicas))),
        (&UNDER_MIN, |found| found.led.map(|(in_sync, _, least)| i64::from(in_sync < least))),
        (&AT_MIN, |found| found.led.map(|(in_sync, _, least)| i64::from(in_sync == least))),
        (&REPLICAS, |found| i64::try_from(found.led?.1).ok()),
    ];
    for (series, value) in series.into_iter().chain(EXPORTED.iter().map(|(series, value)| (series, *value))) {
        page.many(series, |out| {
            for found in &shown {
                if let Some(value) = value(found) {
                    out.put(&[("topic", found.partition.topic()), ("partition", &found.index)], value);
                }
            }
        });
    }
}
