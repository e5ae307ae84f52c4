//! State that all connections of a broker share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio_util::sync::CancellationToken;

use crate::options::Timeouts;
use crate::request_memory::RequestMemory;
use crate::stats::NetStats;

pub struct Shared<S> {
    pub service: Arc<S>,
    pub memory: RequestMemory,
    /// Maximum frame size.
    pub max_request_bytes: usize,
    /// Maximum frame size before authentication.
    pub max_login_bytes: usize,
    pub stats: Arc<NetStats>,
    pub times: Timeouts,
    /// Set before `shutdown` is cancelled. Each poll reads this flag, because threads would contend on the token's
    /// lock.
    pub stopping: AtomicBool,
    /// Wakes all connections at shutdown.
    pub shutdown: CancellationToken,
}
