//! The paths and signatures of earlier releases.

pub(crate) mod in_groups {
    pub use crate::groups::unavailable_partitions as leaderless_partitions;
}
