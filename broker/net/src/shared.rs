//! What the connections of a broker have in common.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio_util::sync::CancellationToken;

use crate::options::Times;
use crate::request_memory::RequestMemory;
use crate::stats::NetStats;

/// What every connection of a broker shares.
pub struct Shared<S> {
    /// Handlers.
    pub service: Arc<S>,
    /// Room for requests.
    pub memory: RequestMemory,
    /// Longest frame.
    pub max_request_bytes: usize,
    /// Longest frame of a client that has not said who it is.
    pub max_login_bytes: usize,
    /// Counters.
    pub stats: Arc<NetStats>,
    /// How long things may take.
    pub times: Times,
    /// Set, before `shutdown` is cancelled, when the broker stops. Looked at on
    /// each poll, which the token's lock would make a meeting point of threads.
    pub stopping: AtomicBool,
    /// Wakes every connection when the broker stops.
    pub shutdown: CancellationToken,
}
