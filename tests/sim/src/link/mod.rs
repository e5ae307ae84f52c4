//! A link whose source is the simulated cluster itself: the tasks of `broker/storage/link`.

pub mod acls;
pub mod context;
mod copying;
mod following;
pub mod promotion;
pub mod stats;
pub mod tasks;

use millrace_metadata::command::NewTopic;

/// The id of the only link.
pub const LINK: u64 = 1;
/// The group that consumes partition 0 of the plain topic, and then of its copy.
pub const GROUP: &str = "readers";
/// The reason of a failure that no copier reports.
pub const RECREATED: &str = "the source topic was deleted or recreated";

#[derive(Debug, Clone)]
pub struct LinkPlan {
    /// Their partition counts follow those of their sources.
    pub copies: Vec<NewTopic>,
    pub tombstone_retention_ms: i64,
}
