//! Runtime for a state machine that is replicated through an internal topic. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod effects;
mod hash;
pub mod memory;
mod runtime;
mod state_machine;
mod storage;
mod timers;

pub use effects::{DeferredResponse, Effects, Records, Release};
pub use hash::{group_partition, java_string_hash};
pub use millrace_records::Marker;
pub use millrace_schema::codec;
pub use runtime::{PartitionHandle, Runtime, Uncommitted};
pub use state_machine::{Event, ReplayRecord, RuntimeConfig, StateMachine};
pub use storage::{Bounds, CoordinatorLog, LogError};
pub use timers::{Clock, Now, SlidingDeadline, TimerId, Timers};
