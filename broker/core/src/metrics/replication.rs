//! Replication counters, modelled on Kafka's meters.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_metadata::NodeId;
use parking_lot::Mutex;

use super::upload_lag::UploadLag;

/// Totals since startup.
#[derive(Debug, Default)]
pub struct ReplicationMetrics {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    shrinks: AtomicU64,
    expands: AtomicU64,
    failed_updates: AtomicU64,
    /// By leader and fetcher id: the largest partition lag in the last response, in offsets.
    lags: Mutex<BTreeMap<(NodeId, usize), i64>>,
    /// How far the bucket trails the leaders.
    pub uploads: UploadLag,
}

impl ReplicationMetrics {
    /// Counts record bytes fetched from leaders.
    pub fn replicated_in(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts record bytes sent to followers.
    pub fn replicated_out(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts an ISR shrink or expansion, given the old and new sizes.
    pub fn count_isr_change(&self, before: usize, after: usize) {
        if after < before {
            self.shrinks.fetch_add(1, Ordering::Relaxed);
        } else if after > before {
            self.expands.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts ISR changes that the controller rejected or did not respond to.
    pub fn count_failed_isr_updates(&self, changes: usize) {
        self.failed_updates.fetch_add(changes as u64, Ordering::Relaxed);
    }

    /// Sets how many offsets a fetcher's slowest partition is behind the leader's high watermark.
    pub fn set_lag(&self, leader: NodeId, id: usize, offsets: i64) {
        self.lags.lock().insert((leader, id), offsets);
    }

    /// `ReplicationBytesInPerSec` as a count.
    pub fn bytes_in(&self) -> u64 {
        self.bytes_in.load(Ordering::Relaxed)
    }

    /// `ReplicationBytesOutPerSec` as a count.
    pub fn bytes_out(&self) -> u64 {
        self.bytes_out.load(Ordering::Relaxed)
    }

    /// `IsrShrinksPerSec` as a count.
    pub fn shrinks(&self) -> u64 {
        self.shrinks.load(Ordering::Relaxed)
    }

    /// `IsrExpandsPerSec` as a count.
    pub fn expands(&self) -> u64 {
        self.expands.load(Ordering::Relaxed)
    }

    /// `FailedIsrUpdatesPerSec` as a count.
    pub fn failed_updates(&self) -> u64 {
        self.failed_updates.load(Ordering::Relaxed)
    }

    /// `MaxLag` of the replica fetchers.
    pub fn max_lag(&self) -> i64 {
        self.lags.lock().values().copied().max().unwrap_or(0)
    }
}
