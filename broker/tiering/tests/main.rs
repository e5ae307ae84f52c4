//! One broker with a bucket in memory. `tests/sim` runs whole clusters.
#![allow(clippy::unwrap_used)]

mod broker;
mod eviction;
mod log_start;
mod restore;
mod takeover;
