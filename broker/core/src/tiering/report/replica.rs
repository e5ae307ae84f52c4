//! The sizes, the upload lag and the last error of a replica.

use std::sync::Arc;

use millrace_replica::Partition;
use millrace_tiering::Failure;

use super::failures::Failures;
use super::reason::{Conditions, Reason};
use crate::Broker;

/// One replica of an uploaded partition.
#[derive(Debug, Clone)]
pub struct ReplicaReport {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Also true for a leader that does not serve yet.
    pub is_leader: bool,
    pub log_start: i64,
    pub local_start: i64,
    /// One past the last uploaded offset. `None` before the partition has a head.
    pub remote_end: Option<i64>,
    pub high_watermark: i64,
    pub local_bytes: u64,
    pub remote_bytes: u64,
    /// The size of the committed batches that are not uploaded. 0 on a follower.
    pub pending_bytes: u64,
    /// Since when the first of them is ready for its upload, in ms since 1970. A batch is not ready while a transaction
    /// or a setting holds it back.
    pub pending_since_ms: Option<i64>,
    pub retained_for: Reason,
    pub failure: Option<Failure>,
}

/// This broker's replicas of the uploaded topics that `is_wanted` accepts. Blocks on disk, but reads only indexes.
pub fn describe_replicas(broker: &Broker, is_wanted: impl Fn(&str) -> bool) -> Vec<ReplicaReport> {
    let image = broker.image();
    if !image.tiering().has_topics() {
        return Vec::new();
    }

    let failures = Failures::of(broker);
    let conditions = Conditions {
        has_bucket: broker.tiering.is_some(),
        lacks_claim: failures.lacks_claim(),
        failures: &failures,
        image: &image,
        now_ms: broker.clock.now_ms(),
    };

    let mut reports = Vec::new();
    for replicas in broker.replicas.partitions().chunk_by(|a, b| a.topic_id() == b.topic_id()) {
        let topic = replicas[0].topic();
        if !image.is_uploaded(topic) || !is_wanted(topic) {
            continue;
        }

        for partition in replicas {
            let is_elected = image.partition_by_id(partition.key()).is_some_and(|it| it.leader == broker.node_id);
            reports.push(describe(broker, &conditions, partition, is_elected));
        }
    }
    reports
}

fn describe(broker: &Broker, conditions: &Conditions<'_>, partition: &Partition, is_leader: bool) -> ReplicaReport {
    let key = partition.key();
    let head = partition.log().remote_head();
    let local_start = partition.local_start_offset();
    let high_watermark = partition.high_watermark();

    let pending_from = head.as_ref().map_or(local_start, |head| head.end.max(local_start));
    let pending_until = if is_leader { high_watermark } else { pending_from };
    let local_bytes = partition.size_bytes();
    // A failed disk has a fault of its own.
    let pending_bytes = partition.log().bytes_between(pending_from, pending_until).unwrap_or(local_bytes);
    let pending_since_ms = broker.replication.metrics.uploads.ready_since_ms(key, pending_from);

    ReplicaReport {
        topic: partition.topic().clone(),
        partition: partition.index(),
        is_leader,
        log_start: partition.log_start_offset(),
        local_start,
        remote_end: head.as_ref().map(|head| head.end),
        high_watermark,
        local_bytes,
        remote_bytes: head.map_or(0, |head| head.bytes),
        pending_bytes,
        pending_since_ms: pending_since_ms.filter(|_| pending_bytes > 0),
        retained_for: conditions.reason(partition, is_leader),
        failure: conditions.failures.of_partition(key).cloned(),
    }
}
