//! Everything that writes data objects. Only a partition's leader does, and only [`Uploader::round`] changes a head.

mod compaction;
mod local;
mod output;
mod round;
mod update;
mod writer;

pub use compaction::Compaction;
pub use round::{Round, Uploader};
