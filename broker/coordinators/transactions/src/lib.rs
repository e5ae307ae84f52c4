//! The transaction coordinator, and producer id allocation. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod compat;
mod coordinator;
mod markers;
mod producer_ids;
mod records;
mod shard;
mod transaction;

pub use coordinator::{EndRequest, TransactionCoordinator};
pub use markers::{Attempt, Leadership, MarkerPlan, MarkerRequest};
pub use producer_ids::{BlockSource, ProducerIds};
pub use shard::{MarkerTask, STALE_CONNECTION, TransactionSettings};
pub use transaction::{Partitions, ProducerEpoch, State, Transaction};
