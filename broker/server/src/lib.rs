//! The broker program: startup, shutdown, metrics scraping, HTTP endpoints, telemetry and profiling.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod auto_rebalance;
mod compat;
mod error;
mod host;
pub mod http;
pub mod metrics;
mod profile;
mod revisions;
pub mod run;
mod services;
mod stop_check;
pub mod telemetry;

#[doc(hidden)]
pub use crate::compat::*;
