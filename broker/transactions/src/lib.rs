//! Producer id allocation. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod producer_ids;

pub use producer_ids::{BlockSource, ProducerIds};
