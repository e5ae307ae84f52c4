//! The group coordinator: groups of every protocol, and their committed offsets. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod assignment_repeat;
mod by_topic;
mod classic;
mod compat;
mod config;
mod consumer;
mod coordinator;
mod effects;
#[cfg(fuzzing)]
pub mod fuzz;
mod member_timers;
mod records;
mod shard;
mod share;
pub mod streams;
pub mod types;

pub use config::{ConsumerSettings, DEFAULT_MAX_BATCH_BYTES, GroupSettings, StreamsSettings};
pub use coordinator::{Dependencies, GroupCoordinator, OFFSETS_TOPIC, UuidFactory};
pub use shard::UuidSource;
pub use share::types as share_types;

#[doc(hidden)]
pub use crate::compat::*;
