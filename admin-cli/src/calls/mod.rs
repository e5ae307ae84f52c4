//! Requests that several verbs make.

pub mod advice;
pub mod arrivals;
pub mod balance;
pub mod brokers;
pub mod configs;
pub mod elections;
pub mod follow;
pub mod growth;
pub mod moment;
pub mod operations;
pub mod placement;
pub mod quorum;
pub mod reassign;
pub mod settings;
pub mod throttle;
pub mod trial;

use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970.
pub fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
