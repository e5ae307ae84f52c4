//! Triggers snapshots. The log is measured in records, not entries: one entry may create thousands of partitions, and a
//! restart replays them all.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use millrace_metadata::Image;
use tokio::sync::Notify;

use crate::raft::Raft;

/// The number of records that triggers a snapshot: about 4 MiB.
pub const RECORDS_MAX: usize = 50_000;
/// A large image takes more: one record for this many topics, partitions and ACLs. That bounds the share of a snapshot
/// that each record pays for.
const ENTITIES_PER_RECORD: usize = 4;
/// Log entries retained after a snapshot, so that a slightly lagging voter needs no snapshot.
pub const ENTRIES_KEPT: u64 = 64;

/// Counts the records applied since the last snapshot.
#[derive(Default)]
pub struct SnapshotTrigger {
    records: AtomicUsize,
    limit: usize,
    due: Notify,
}

impl SnapshotTrigger {
    pub fn new(limit: usize) -> SnapshotTrigger {
        SnapshotTrigger { limit, ..SnapshotTrigger::default() }
    }

    /// Counts the records that resulted in `image`.
    pub fn add(&self, records: usize, image: &Image) {
        let entities = image.topic_count() + image.partition_count() + image.acls().len();
        let limit = self.limit.max(entities / ENTITIES_PER_RECORD);
        // The entry's own overhead counts as one record.
        if self.records.fetch_add(records + 1, Ordering::Relaxed) + records + 1 >= limit {
            self.due.notify_one();
        }
    }

    pub fn reset(&self) {
        self.records.store(0, Ordering::Relaxed);
    }

    /// Returns when a snapshot is due.
    pub async fn wait_until_due(&self) {
        self.due.notified().await;
    }
}

pub async fn trigger_snapshots(raft: Raft, snapshot_trigger: Arc<SnapshotTrigger>) {
    loop {
        snapshot_trigger.due.notified().await;
        if let Err(error) = raft.trigger().snapshot().await {
            tracing::warn!(%error, "failed to trigger a metadata snapshot");
            return;
        }
    }
}
