//! Counters that requests and replication update. `broker/server` reads them when it is scraped.

pub mod client_telemetry;
mod histogram;
mod replication;
pub mod requests;
mod traces;
mod upload_lag;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use millrace_log::PartitionKey;
use parking_lot::Mutex;

use crate::metrics::client_telemetry::ClientTelemetry;

pub use histogram::HistogramSnapshot;
pub use replication::ReplicationMetrics;
pub use requests::RequestMetrics;
pub use traces::{TracedRequest, Tracer};
pub use upload_lag::UploadLag;

#[derive(Debug, Default)]
pub struct Metrics {
    pub requests: RequestMetrics,
    pub authentications: AuthenticationCounts,
    pub cleaner: CleanerStats,
    pub clients: ClientTelemetry,
    /// For each led partition with an open transaction: its first offset, and when a scrape first saw it.
    pub open_transactions: Mutex<BTreeMap<PartitionKey, (i64, Instant)>>,
    /// Whether the log has said that transactions are not enabled.
    pub warned_of_disabled_transactions: AtomicBool,
    pub warned_of_disabled_share_groups: AtomicBool,
    /// Requests that failed to decode or are unsupported.
    pub malformed: AtomicU64,
    /// Requests that exceeded a quota.
    pub throttled: AtomicU64,
}

impl Metrics {
    pub fn count_malformed(&self) {
        self.malformed.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_throttled(&self) {
        self.throttled.fetch_add(1, Ordering::Relaxed);
    }
}

/// The log cleaner's metrics.
#[derive(Debug, Default)]
pub struct CleanerStats {
    pub passes: AtomicU64,
    pub errors: AtomicU64,
    pub read_bytes: AtomicU64,
    pub removed_bytes: AtomicU64,
    /// Dirty bytes of the logs that are due.
    pub backlog_bytes: AtomicU64,
    /// Partitions whose last pass failed.
    pub failing_partitions: AtomicU64,
}

/// SASL authentications since startup.
#[derive(Debug, Default)]
pub struct AuthenticationCounts {
    pub succeeded: AtomicU64,
    pub failed: AtomicU64,
}

#[doc(hidden)]
pub use crate::compat::in_metrics::*;
