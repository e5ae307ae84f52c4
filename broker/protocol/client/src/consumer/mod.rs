//! Consuming: a reader for given partitions, and membership in a consumer group.

mod assignor;
mod member;
mod reader;

pub use member::GroupMember;
pub use reader::{FetchRange, PartitionReader, PartitionRecords};
