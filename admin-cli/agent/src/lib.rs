//! Tails files into streams, delivery streams and topics. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod agent;
mod batch;
mod checkpoint;
mod compat;
mod config;
mod convert;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod json;
mod metrics;
mod pattern;
mod reader;
mod records;
mod sink;
mod split;
mod tail;

#[doc(hidden)]
pub use crate::compat::*;
pub use agent::{Options, Summary, dry_run, run};
pub use config::Config;
pub use error::Error;
