//! The broker program: startup, shutdown, metrics scraping, HTTP endpoints, telemetry and profiling.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod auto_rebalance;
mod aws;
mod compat;
mod console;
mod error;
pub mod http;
mod links;
pub mod metrics;
mod profile;
mod registry;
mod revisions;
pub mod run;
pub mod telemetry;
mod user_listener;

#[doc(hidden)]
pub use compat::*;
