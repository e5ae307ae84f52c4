//! Tiered storage metrics. A cluster without it has none.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_config::Level;
use millrace_core::Broker;
use millrace_core::tiering::bucket::Tiering;
use millrace_core::tiering::report::{ACTIVITIES, Failures, ReplicaReport, describe_replicas, restore_target};

use super::exposition::Page;
use super::series::Series;

const MS: f64 = 1000.0;
/// Scrapes reuse the description of the replicas for one upload interval, and at most this long.
const MAX_AGE: Duration = Duration::from_secs(30);

const fn as_in_kafka(series: Series, bean: &'static str) -> Series {
    series.bean("kafka.server", "BrokerTopicMetrics", bean)
}

const fn counter(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    as_in_kafka(Series::counter(name, help), bean)
}

/// Requests, errors and bytes.
const PUTS: [Series; 3] = [
    counter("millrace_bucket_put_requests_total", "Objects written, or attempted.", "RemoteCopyRequestsPerSec"),
    counter("millrace_bucket_put_errors_total", "Writes that failed after their retries.", "RemoteCopyErrorsPerSec"),
    counter("millrace_bucket_put_bytes_total", "Bytes written to the bucket.", "RemoteCopyBytesPerSec"),
];
const GETS: [Series; 3] = [
    counter("millrace_bucket_get_requests_total", "Reads from the bucket.", "RemoteFetchRequestsPerSec"),
    counter("millrace_bucket_get_errors_total", "Reads that failed after their retries.", "RemoteFetchErrorsPerSec"),
    counter("millrace_bucket_get_bytes_total", "Bytes read from the bucket.", "RemoteFetchBytesPerSec"),
];
const DELETED: Series =
    counter("millrace_bucket_deleted_objects_total", "Objects that sweeps deleted.", "RemoteDeleteRequestsPerSec");
const CACHED: Series =
    Series::gauge("millrace_bucket_cache_bytes", "Memory of the blocks that were read from the bucket.");
const FAILURES: Series =
    Series::gauge("millrace_bucket_failures", "Tasks and partitions whose last attempt failed, by activity.");
const SNAPSHOT: Series =
    Series::gauge("millrace_bucket_snapshot_timestamp_seconds", "When this broker last wrote a metadata snapshot.");
const RESTORABLE_TIME: Series = Series::gauge(
    "millrace_bucket_restorable_timestamp_seconds",
    "The time of the snapshot that a restore would read, on the broker that writes them.",
);
const RESTORABLE_END: Series = Series::gauge(
    "millrace_partition_restorable_end_offset",
    "One past the last offset that a restore would have, on the broker that writes the snapshots.",
)
.at(Level::PerTopicPerPartition);
const SWEEP: Series =
    Series::gauge("millrace_bucket_sweep_timestamp_seconds", "When this broker last completed a sweep.");

const LOCAL: Series = Series::gauge(
    "millrace_tiered_local_bytes",
    "Bytes of uploaded topics on the disks, by the reason for which each replica keeps its oldest batch.",
);
const LAG_SECONDS: Series =
    Series::gauge("millrace_tiered_upload_lag_seconds", "The longest time for which a batch has awaited its upload.");
const LOCAL_START: Series =
    Series::gauge("millrace_partition_local_start_offset", "First offset on the disk.").at(Level::PerTopicPerPartition);

/// A size that the leaders report.
struct Size {
    broker: Series,
    topic: Series,
    partition: Series,
    value: fn(&ReplicaReport) -> u64,
}

const SIZES: [Size; 2] = [
    Size {
        broker: as_in_kafka(
            Series::gauge("millrace_tiered_remote_bytes", "Bytes of the led partitions in the bucket."),
            "RemoteLogSizeBytes",
        ),
        topic: as_in_kafka(
            Series::gauge("millrace_topic_remote_bytes", "Bytes of a topic's led partitions in the bucket."),
            "RemoteLogSizeBytes",
        ),
        partition: Series::gauge("millrace_partition_remote_bytes", "Bytes in the bucket, on the leader."),
        value: |replica| replica.remote_bytes,
    },
    Size {
        broker: as_in_kafka(
            Series::gauge(
                "millrace_tiered_upload_lag_bytes",
                "Committed bytes of the led partitions not yet uploaded.",
            ),
            "RemoteCopyLagBytes",
        ),
        topic: as_in_kafka(
            Series::gauge("millrace_topic_upload_lag_bytes", "Committed bytes of a topic not yet uploaded."),
            "RemoteCopyLagBytes",
        ),
        partition: Series::gauge(
            "millrace_partition_upload_lag_bytes",
            "Committed bytes not yet uploaded, on the leader.",
        ),
        value: |replica| replica.pending_bytes,
    },
];

/// State kept between scrapes, because a description reads the index of each replica.
#[derive(Default)]
pub struct TieredReplicas {
    replicas: Vec<ReplicaReport>,
    described_at: Option<Instant>,
}

impl TieredReplicas {
    /// Adds the series of the whole broker. May block on disk.
    pub fn collect(&mut self, page: &mut Page<'_>, broker: &Broker) {
        let interval = Duration::from_millis(broker.config.current().tiering.upload_interval_ms);
        if self.described_at.is_none_or(|at| at.elapsed() >= interval.min(MAX_AGE)) {
            self.replicas = describe_replicas(broker, |_| true);
            self.described_at = Some(Instant::now());
        }

        match &broker.tiering {
            Some(tiering) => collect_bucket(page, tiering, &Failures::of(broker)),
            None if self.replicas.is_empty() => return,
            None => {}
        }

        if let Some(target) = restore_target(broker) {
            page.one(&RESTORABLE_TIME, target.snapshot.time_ms as f64 / MS);
        }

        let mut local: BTreeMap<&str, u64> = BTreeMap::new();
        for replica in &self.replicas {
            *local.entry(replica.retained_for.name()).or_default() += replica.local_bytes;
        }
        page.many(&LOCAL, |out| {
            for (reason, bytes) in local {
                out.put(&[("reason", reason)], bytes);
            }
        });

        for size in &SIZES {
            page.one(&size.broker, self.leaders().map(size.value).sum::<u64>());
        }
        let since_ms = self.leaders().filter_map(|replica| replica.pending_since_ms).min();
        page.one(&LAG_SECONDS, since_ms.map_or(0, |since_ms| (broker.clock.now_ms() - since_ms).max(0)) as f64 / MS);
    }

    /// Adds the series of topics and partitions. Follows [`TieredReplicas::collect`].
    pub fn collect_details(&self, page: &mut Page<'_>) {
        if !page.shows(Level::PerTopicPerBroker) {
            return;
        }
        let shown: Vec<&ReplicaReport> = self.replicas.iter().filter(|it| page.shows_topic(&it.topic)).collect();
        let leaders: Vec<&ReplicaReport> = shown.iter().copied().filter(|replica| replica.is_leader).collect();

        for size in &SIZES {
            page.many(&size.topic.at(Level::PerTopicPerBroker), |out| {
                for replicas in leaders.chunk_by(|a, b| a.topic == b.topic) {
                    out.put(&[("topic", &replicas[0].topic)], replicas.iter().copied().map(size.value).sum::<u64>());
                }
            });
        }
        for size in &SIZES {
            per_partition(page, &size.partition.at(Level::PerTopicPerPartition), &leaders, size.value);
        }
        per_partition(page, &LOCAL_START, &shown, |replica| replica.local_start.unsigned_abs());
    }

    fn leaders(&self) -> impl Iterator<Item = &ReplicaReport> {
        self.replicas.iter().filter(|replica| replica.is_leader)
    }
}

pub fn collect_restorable_ends(page: &mut Page<'_>, broker: &Broker) {
    let Some(target) = restore_target(broker).filter(|_| page.shows(Level::PerTopicPerPartition)) else { return };
    let image = broker.image();
    let topics = Vec::from_iter(image.topics().filter(|topic| page.shows_topic(&topic.name)));

    page.many(&RESTORABLE_END, |out| {
        for topic in topics {
            for (partition, end) in target.ends(&image, topic.id) {
                out.put(&[("topic", &topic.name), ("partition", &partition.to_string())], end.unsigned_abs());
            }
        }
    });
}

fn per_partition(page: &mut Page<'_>, series: &Series, replicas: &[&ReplicaReport], value: fn(&ReplicaReport) -> u64) {
    page.many(series, |out| {
        for replica in replicas {
            out.put(&[("topic", &replica.topic), ("partition", &replica.partition.to_string())], value(replica));
        }
    });
}

fn collect_bucket(page: &mut Page<'_>, tiering: &Tiering, failures: &Failures) {
    for ([requests, errors, bytes], traffic) in [(&PUTS, &tiering.puts), (&GETS, &tiering.gets)] {
        page.one(requests, traffic.requests.load(Ordering::Relaxed));
        page.one(errors, traffic.errors.load(Ordering::Relaxed));
        page.one(bytes, traffic.bytes.load(Ordering::Relaxed));
    }
    page.one(&DELETED, tiering.deleted_objects.load(Ordering::Relaxed));
    page.one(&CACHED, tiering.reader.cached_bytes());

    page.many(&FAILURES, |out| {
        for activity in ACTIVITIES {
            out.put(&[("activity", activity)], failures.count(activity));
        }
    });
    for (series, time_ms) in [(&SNAPSHOT, &tiering.snapshot_ms), (&SWEEP, &tiering.sweep_ms)] {
        let time_ms = time_ms.load(Ordering::Relaxed);
        if time_ms >= 0 {
            page.one(series, time_ms as f64 / MS);
        }
    }
}
