//! Counters that requests and replication update. `broker/server` reads them when it is scraped.

mod histogram;
mod replication;
pub mod requests;
mod traces;

use std::sync::atomic::{AtomicU64, Ordering};

pub use histogram::Spread;
pub use replication::Meters;
pub use requests::Requests;
pub use traces::{Traced, Tracer};

/// What the broker counts of requests.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Where their time goes.
    pub requests: Requests,
    /// Of clients that log in with SASL.
    pub logins: Logins,
    /// Requests that could not be decoded or are not served.
    pub malformed: AtomicU64,
    /// Requests that exceeded a quota.
    pub throttled: AtomicU64,
}

impl Metrics {
    /// Counts a request that could not be decoded or is not served.
    pub fn count_malformed(&self) {
        self.malformed.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a request after which its client has to wait.
    pub fn count_throttled(&self) {
        self.throttled.fetch_add(1, Ordering::Relaxed);
    }
}

/// Log-ins since the start.
#[derive(Debug, Default)]
pub struct Logins {
    /// Clients that proved who they are.
    pub succeeded: AtomicU64,
    /// Clients that were turned away.
    pub failed: AtomicU64,
}
