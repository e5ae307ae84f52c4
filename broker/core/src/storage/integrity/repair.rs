//! Runs the network I/O of [`Repairs`], and reports their faults.

use std::sync::atomic::Ordering;

use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_replica::{DamagedExtent, RepairAttempt, Repairs};

use crate::Broker;
use crate::replication::fetch_copies;
use crate::storage::{Fault, FaultKind};

pub fn partition_name(image: &Image, (topic, index): PartitionKey) -> String {
    match image.topic_name(&topic) {
        Some(name) => format!("{name}-{index}"),
        None => format!("{topic}-{index}"),
    }
}

pub fn faults(repairs: &Repairs, image: &Image) -> Vec<Fault> {
    let mut faults = Vec::new();
    for DamagedExtent { key, damage, .. } in repairs.extents() {
        let remedy = if repairs.is_unrepairable(*key) {
            "No other replica has these records. Restore a backup, or stop the broker and run `millrace storage repair DIR` to continue without them."
        } else {
            "The broker copies these records from another replica as soon as one responds. A compacted partition may need free space for a whole copy. Check the disk."
        };
        let fault = Fault::new(FaultKind::Damaged, &damage.file, &damage.cause, remedy);
        faults.push(fault.at(partition_name(image, *key), damage.offsets()));
    }
    faults
}

/// Attempts the repairs that are due.
pub async fn run(broker: &Broker, repairs: &mut Repairs) {
    for mut attempt in repairs.due(&broker.replicas, broker.clock.monotonic_ms()) {
        run_attempt(broker, &mut attempt).await;
        repairs.finish(&broker.replicas, &attempt, broker.clock.monotonic_ms());
    }
}

async fn run_attempt(broker: &Broker, attempt: &mut RepairAttempt) {
    while let Some(fetch) = attempt.next_fetch() {
        let source = fetch.source;
        let records = match fetch_copies(broker, fetch).await {
            Ok(records) => records,
            Err(error) => {
                tracing::debug!(source, %error, "failed to fetch copies of damaged batches");
                attempt.failed();
                continue;
            }
        };

        if let Some(damage) = tokio::task::block_in_place(|| attempt.fetched(records)) {
            let partition = partition_name(&broker.image(), fetch.key);
            tracing::warn!(partition, offsets = ?damage.offsets(), source, "repaired damaged records from another replica");
            broker.storage.repaired_batches.fetch_add(damage.batches.len() as u64, Ordering::Relaxed);
        }
    }
}
