//! This broker's copy of `_schemas`, and its writes to that topic.

mod follower;
pub mod issued_ids;
pub mod presence;
mod topic;
mod writer;

pub use follower::{Follower, Snapshot};
pub use writer::{Decision, Writer};
