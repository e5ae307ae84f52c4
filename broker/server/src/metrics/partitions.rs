//! Per-partition metrics.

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

const SIZE: Series = log("millrace_partition_bytes", "Bytes of record batches on the disk.", "Size");
const START: Series = log("millrace_partition_start_offset", "Log start offset.", "LogStartOffset");
const END: Series = log("millrace_partition_end_offset", "Log end offset.", "LogEndOffset");
const UNDER: Series =
    Series::gauge("millrace_partition_under_replicated", "1 on the leader of an under-replicated partition.")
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
    (exported("kafka_topic_partition_oldest_offset"), |snapshot| snapshot.led.map(|_| snapshot.start)),
    (exported("kafka_topic_partition_replicas"), |snapshot| i64::try_from(snapshot.led?.1).ok()),
    (exported("kafka_topic_partition_in_sync_replica"), |snapshot| i64::try_from(snapshot.led?.0).ok()),
    (exported("kafka_topic_partition_under_replicated_partition"), |snapshot| {
        snapshot.led.map(|(in_sync, replicas, _)| i64::from(in_sync < replicas))
    }),
    (exported("kafka_topic_partition_current_offset"), |snapshot| {
        snapshot.led.map(|_| snapshot.partition.high_watermark())
    }),
];

/// Reads one value of a partition, if it applies.
type Value = fn(&Snapshot) -> Option<i64>;

/// A partition's state at the time of the scrape.
struct Snapshot {
    partition: Arc<Partition>,
    index: String,
    start: i64,
    end: i64,
    bytes: u64,
    /// ISR size, replica count and minimum ISR; only on the leader.
    led: Option<(usize, usize, usize)>,
}

fn snapshot(partition: Arc<Partition>) -> Snapshot {
    let bounds = partition.log().bounds();
    let led = partition.is_leader().then(|| {
        let state = partition.state();
        let in_sync = state.isr.len();
        let replicas = state.replicas.len();
        let min_isr = usize::try_from(partition.log().config().min_insync_replicas).unwrap_or(1).min(replicas);
        (in_sync, replicas, min_isr)
    });
    let index = partition.index().to_string();
    Snapshot { start: partition.log_start_offset(), end: bounds.end, bytes: bounds.bytes, led, index, partition }
}

/// Adds the per-partition series.
pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    if !page.shows(Level::PerTopicPerPartition) {
        return;
    }

    let all = broker.replicas.partitions().into_iter();
    let shown: Vec<Snapshot> = all.filter(|partition| page.shows_topic(partition.topic())).map(snapshot).collect();
    let series: [(&Series, Value); 7] = [
        (&SIZE, |snapshot| i64::try_from(snapshot.bytes).ok()),
        (&START, |snapshot| Some(snapshot.start)),
        (&END, |snapshot| Some(snapshot.end)),
        (&UNDER, |snapshot| snapshot.led.map(|(in_sync, replicas, _)| i64::from(in_sync < replicas))),
        (&UNDER_MIN, |snapshot| snapshot.led.map(|(in_sync, _, min_isr)| i64::from(in_sync < min_isr))),
        (&AT_MIN, |snapshot| snapshot.led.map(|(in_sync, _, min_isr)| i64::from(in_sync == min_isr))),
        (&REPLICAS, |snapshot| i64::try_from(snapshot.led?.1).ok()),
    ];

    for (series, value) in series.into_iter().chain(EXPORTED.iter().map(|(series, value)| (series, *value))) {
        page.many(series, |out| {
            for snapshot in &shown {
                if let Some(value) = value(snapshot) {
                    out.put(&[("topic", snapshot.partition.topic()), ("partition", &snapshot.index)], value);
                }
            }
        });
    }
}
