//! Records: their JSON form, positions in partitions, the partition of a key, and deletion.

mod json;
mod partitioner;
mod position;
mod trim;

pub use json::Line;
pub use partitioner::Partitioner;
pub use position::{Bounds, Position, between};
pub use trim::{Cut, TrimPlan};
