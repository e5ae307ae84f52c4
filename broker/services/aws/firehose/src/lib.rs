//! Amazon Data Firehose: delivery streams and their destinations. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod compat;
mod config;
mod config_error;
mod delivery;
mod destination;
mod documents;
mod format;
#[cfg(fuzzing)]
pub mod fuzzing;
mod json;
mod key_rotation;
mod memory;
mod payload;
mod prefix;
mod process;
mod record;
mod service;
mod stats;
mod summary;
mod time_pattern;

pub use api::API;
pub use key_rotation::rotate_keys;
pub use process::decoding::Schemas;
pub use process::query_worker::run_query_worker;
pub use service::Firehose;
pub use stats::Stats;
pub use summary::StreamSummary;

#[doc(hidden)]
pub use crate::compat::*;
