//! Lists groups, measures their lag and resets their offsets.

pub mod aws;
mod listing;
mod positions;
pub mod reset;
mod uncommitted;

pub use listing::{Listing, OFFSETS_TOPIC, delete, leaderless_partitions, list, offsets_of_all};
pub use positions::{PartitionOffsets, positions};
pub use uncommitted::Uncommitted;
