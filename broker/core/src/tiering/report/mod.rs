//! The state of tiered storage on this broker, for DescribeTiering and the metrics. Nothing here reads the bucket.

mod failures;
mod reason;
mod replica;
mod restore;

pub use failures::{ACTIVITIES, Failures};
pub use millrace_tiering::{Activity, Failure};
pub use reason::Reason;
pub use replica::{ReplicaReport, describe_replicas};
pub use restore::restore_target;
