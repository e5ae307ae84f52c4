//! The group coordinator: classic consumer groups and their committed offsets. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod classic;
mod config;
mod effects;
mod records;
mod runtime;
mod shard;
mod timers;
pub mod types;

use millrace_coordinator::{batch, storage};

pub use config::{DEFAULT_MAX_BATCH_BYTES, GroupSettings};
pub use millrace_coordinator::memory;
pub use runtime::{Clock, Dependencies, GroupCoordinator, OFFSETS_TOPIC, UuidFactory, java_string_hash};
pub use shard::UuidSource;
pub use storage::{Bounds, LogError, OffsetsLog};
pub use timers::Now;

// Former names.
#[doc(hidden)]
pub use self::{Dependencies as Parts, OFFSETS_TOPIC as TOPIC};
