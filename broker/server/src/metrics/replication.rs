//! Replication metrics, as in Kafka's `ReplicaManager` and `ReplicaFetcherManager`.

use millrace_config::Level;
use millrace_core::Broker;

use super::exposition::Page;
use super::partition_counts::BrokerCounts;
use super::series::Series;

const fn manager(series: Series, bean: &'static str) -> Series {
    series.bean("kafka.server", "ReplicaManager", bean)
}

const PARTITIONS: Series =
    manager(Series::gauge("millrace_partitions", "Partitions on this broker."), "PartitionCount");
const LEADERS: Series =
    manager(Series::gauge("millrace_leader_partitions", "Partitions that this broker leads."), "LeaderCount");
const UNDER: Series = manager(
    Series::gauge("millrace_under_replicated_partitions", "Leader partitions with replicas outside the ISR."),
    "UnderReplicatedPartitions",
);
const UNDER_MIN: Series = manager(
    Series::gauge("millrace_under_min_isr_partitions", "Leader partitions whose ISR is below min.insync.replicas."),
    "UnderMinIsrPartitionCount",
);
const AT_MIN: Series = manager(
    Series::gauge("millrace_at_min_isr_partitions", "Leader partitions whose ISR is exactly at min.insync.replicas."),
    "AtMinIsrPartitionCount",
);
const OFFLINE: Series = manager(
    Series::gauge("millrace_offline_replicas", "Offline replicas assigned to this broker."),
    "OfflineReplicaCount",
);
const SHRINKS: Series = manager(Series::counter("millrace_isr_shrinks_total", "ISR shrinks."), "IsrShrinksPerSec");
const EXPANDS: Series = manager(Series::counter("millrace_isr_expands_total", "ISR expansions."), "IsrExpandsPerSec");
const FAILED: Series =
    manager(Series::counter("millrace_failed_isr_updates_total", "ISR updates that failed."), "FailedIsrUpdatesPerSec");
const RECEIVED: Series =
    Series::counter("millrace_replication_received_bytes_total", "Bytes of records fetched from leaders.")
        .bean("kafka.server", "BrokerTopicMetrics", "ReplicationBytesInPerSec")
        .at(Level::PerBroker);
const SENT: Series = Series::counter("millrace_replication_sent_bytes_total", "Bytes of records sent to followers.")
    .bean("kafka.server", "BrokerTopicMetrics", "ReplicationBytesOutPerSec")
    .at(Level::PerBroker);
const LAG: Series = Series::gauge("millrace_replica_max_lag", "Largest lag of a follower on this broker, in offsets.")
    .bean("kafka.server", "ReplicaFetcherManager", "MaxLag");

/// Adds the series of replicas and replication.
pub fn collect(page: &mut Page<'_>, broker: &Broker, share: BrokerCounts) {
    let online = broker.replicas.online() as u64;
    let meters = &broker.replication.metrics;
    let series = [
        (&PARTITIONS, online),
        (&LEADERS, share.led),
        (&UNDER, share.under_replicated),
        (&UNDER_MIN, share.under_min),
        (&AT_MIN, share.at_min),
        (&OFFLINE, share.replicas.saturating_sub(online)),
        (&SHRINKS, meters.shrinks()),
        (&EXPANDS, meters.expands()),
        (&FAILED, meters.failed_updates()),
        (&RECEIVED, meters.bytes_in()),
        (&SENT, meters.bytes_out()),
        (&LAG, meters.max_lag().unsigned_abs()),
    ];

    for (series, value) in series {
        page.one(series, value);
    }
}
