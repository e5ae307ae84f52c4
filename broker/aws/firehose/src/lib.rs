//! Amazon Data Firehose: delivery streams and their destinations. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allow_list;
mod api;
mod config;
mod delivery;
mod destination;
mod documents;
mod failure;
mod format;
#[cfg(fuzzing)]
pub mod fuzzing;
mod json;
mod kpl;
mod outbound;
mod prefix;
mod process;
mod record;
mod service;
mod settings;
mod shape;
mod stats;
mod time_pattern;

pub use allow_list::AllowList;
pub use api::API;
pub use delivery::supervisor::supervise;
pub use service::Firehose;
pub use settings::{Settings, parse_url};
pub use stats::Stats;
