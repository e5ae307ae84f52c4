//! Stores the group coordinator's records in `__consumer_offsets`.

mod offsets_log;
pub mod offsets_topic;

pub use offsets_log::OffsetsPartitions;
