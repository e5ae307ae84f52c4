//! Tiered storage: the bucket, each broker's tasks, and the invariants of what is uploaded.

pub mod bucket;
pub mod erasure;
pub mod lookups;
pub mod manifest;
pub mod stats;
pub mod tasks;
pub mod uploads;
