//! A link whose source is the simulated cluster itself: the tasks of `broker/link`, and the invariants of copies.

mod context;
mod copying;
mod following;
pub mod history;
pub mod ledger;
pub mod promotion;
pub mod stats;
pub mod tasks;

use millrace_metadata::command::NewTopic;
use millrace_replica::copy::{SourceData, SourcePosition};

use crate::rpc::Tp;

/// The id of the only link.
pub const LINK: u64 = 1;
/// The group that consumes partition 0 of the plain topic, and then of its copy.
pub const GROUP: &str = "readers";
/// The reason of a failure that no copier reports.
const RECREATED: &str = "the source topic was deleted or recreated";

#[derive(Debug, Clone)]
pub struct LinkPlan {
    /// Their partition counts follow those of their sources.
    pub copies: Vec<NewTopic>,
    pub tombstone_retention_ms: i64,
}

/// A request that only a partition's leader in this epoch serves.
#[derive(Debug, Clone, Copy)]
pub struct LinkRequest {
    pub tp: Tp,
    pub leader_epoch: i32,
    pub query: Query,
}

#[derive(Debug, Clone, Copy)]
pub enum Query {
    Fetch(SourcePosition),
    /// ListOffsets for the earliest offset.
    Start,
    /// ListOffsets for all others, which a new leader refuses until it has committed its predecessor's records.
    Ends,
}

#[derive(Debug)]
pub enum LinkResponse {
    Fetched(SourceData),
    Start(i64),
    Ends(Ends),
}

#[derive(Debug, Clone, Copy)]
pub struct Ends {
    pub start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// A link knows this only of a copy.
    pub log_end: i64,
}
