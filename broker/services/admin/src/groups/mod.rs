//! Lists groups, measures their lag and resets their offsets.

pub mod aws;
mod findings;
mod lags;
mod listing;
mod positions;
pub mod reset;
mod uncommitted;

pub use findings::{GroupFinding, explain};
pub use lags::{GroupLag, Lags, lags};
pub use listing::{Listing, OFFSETS_TOPIC, delete, delete_offsets, list, offsets_of_all, unavailable_partitions};
pub use positions::{PartitionOffsets, positions};
pub use uncommitted::Uncommitted;

#[doc(hidden)]
pub use crate::compat::in_groups::*;
