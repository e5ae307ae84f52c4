//! Everything that writes data objects. Only a partition's leader does, and only [`Uploader::round`] changes a head.

mod budget;
mod buffers;
mod compaction;
mod draft;
mod jobs;
mod local;
mod merge;
mod output;
mod plan;
mod repair;
mod replacement;
mod round;
mod update;
mod writer;

pub use budget::Budget;
pub use compaction::Compaction;
pub use round::{Round, Uploader};
