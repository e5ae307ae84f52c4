//! Amazon Data Firehose: delivery streams and their destinations. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allow_list;
mod api;
mod config;
mod config_error;
mod delivery;
mod destination;
mod documents;
mod failure;
mod format;
#[cfg(fuzzing)]
pub mod fuzzing;
mod json;
mod key_rotation;
mod kpl;
mod memory;
mod outbound;
mod payload;
mod prefix;
mod process;
mod record;
mod request_secrets;
mod service;
mod settings;
mod stats;
mod summary;
mod time_pattern;

pub use allow_list::AllowList;
pub use api::API;
pub use delivery::supervisor::supervise;
pub use documents::LastError;
pub use failure::Code;
pub use key_rotation::rotate_keys;
pub use process::query_worker::run_query_worker;
pub use service::Firehose;
pub use settings::{Settings, parse_url};
pub use stats::Stats;
pub use summary::StreamSummary;
