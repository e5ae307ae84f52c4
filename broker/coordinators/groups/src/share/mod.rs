//! Share groups (KIP-932): members, the `simple` assignor, and which partitions have state in the share coordinator.

pub mod assignor;
mod group;
pub mod records;
pub mod types;

pub use group::{Member, ShareGroup, partitions_of_topics};
