//! Links: copies topics and group offsets from another cluster, with the same offsets. See `README.md`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod alter;
mod barrier;
mod check;
mod comparison;
mod compat;
mod context;
mod copy;
mod describe;
mod differences;
mod documents;
mod error;
mod findings;
mod follow;
mod forced;
mod forced_offsets;
mod gaps;
mod group_offsets;
mod host;
mod known_groups;
mod left_behind;
mod links;
mod local;
pub mod origins;
mod reports;
mod settings;
mod source;
mod topic_plan;

pub use access::plan::{AclPlanner, Resources};
pub use barrier::{OffsetBarrier, PartitionProgress};
pub use error::LinkError;
pub use host::{HostSettings, LinkHost};
pub use links::{LinkTimes, Links};
pub use settings::is_never_copied;

#[doc(hidden)]
pub use crate::compat::*;
