//! The state of tiered storage: sizes, upload lag, errors, and why records stay on the disks.

mod reasons;
mod report;
mod restorable;
mod topic;

pub use reasons::{AWAITS_BUCKET, NO_LOCAL_RETENTION};
pub use report::TieringReport;
pub use restorable::Restorable;
pub use topic::{PartitionTiering, TieredTopics, TopicTiering};
