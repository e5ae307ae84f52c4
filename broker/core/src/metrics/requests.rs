//! Request latency by API and phase (`RequestMetrics.scala`).
//!
//! ```text
//! last byte read ─queue─▶ handler starts ─local─▶ waits or finishes ─remote─▶ finishes ─response─▶ last byte written
//! ```

use std::sync::OnceLock;

use millrace_net::RequestTiming;
use millrace_wire::extensions;

use super::histogram::{Histogram, HistogramSnapshot, PerThread, sum};

/// Follower fetches are counted apart from consumer fetches, in a slot that no API uses.
pub const FOLLOWER_FETCH_SLOT: usize = extensions::SLOTS;
pub const FETCH: i16 = 1;

/// The histogram slot of an API. Only supported APIs are counted.
#[inline]
pub fn api_slot(api_key: i16) -> usize {
    extensions::slot(api_key).unwrap_or(FOLLOWER_FETCH_SLOT)
}

#[derive(Debug, Default)]
pub struct Phases {
    pub total: Histogram,
    pub queue: Histogram,
    pub local: Histogram,
    pub remote: Histogram,
    pub response: Histogram,
    pub throttle: Histogram,
}

/// Selects the histogram of one phase.
pub type Phase = fn(&Phases) -> &Histogram;

/// An API's histograms are allocated on its first request.
#[derive(Debug)]
struct ByApi([OnceLock<Box<Phases>>; extensions::SLOTS + 1]);

impl Default for ByApi {
    fn default() -> Self {
        Self([const { OnceLock::new() }; extensions::SLOTS + 1])
    }
}

impl ByApi {
    fn of(&self, slot: usize) -> &Phases {
        self.0[slot].get_or_init(Box::default)
    }
}

/// Request latencies since startup.
#[derive(Debug, Default)]
pub struct RequestMetrics {
    threads: PerThread<ByApi>,
}

impl RequestMetrics {
    /// Records a completed request.
    pub fn record(&self, spent: &RequestTiming, from_follower: bool) {
        let slot = if from_follower && spent.api_key == FETCH { FOLLOWER_FETCH_SLOT } else { api_slot(spent.api_key) };
        let phases = self.threads.local().of(slot);
        // Never zero: the count of `total` supplies the number of zeros in the other phases.
        phases.total.add(spent.total_us.max(1));
        phases.queue.add(spent.queue_us);
        phases.local.add(spent.local_us);
        phases.remote.add(spent.remote_us);
        phases.response.add(spent.response_us);
    }

    /// Records a quota throttle time.
    pub fn throttled(&self, api_key: i16, ms: i32) {
        let us = u64::try_from(ms).unwrap_or_default() * 1000;
        self.threads.local().of(api_slot(api_key)).throttle.add(us);
    }

    pub fn sum(&self, slot: usize, phase: Phase, total: Option<u64>) -> HistogramSnapshot {
        let shards = self.threads.all().filter_map(|apis| apis.0[slot].get());
        sum(shards.map(|phases| phase(phases)), total)
    }
}

#[doc(hidden)]
pub use crate::compat::in_metrics_requests::*;
