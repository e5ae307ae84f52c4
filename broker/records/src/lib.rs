//! The Kafka record batch format (v2): reading, building and compression. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod batch;
pub mod compression;
pub mod record;
mod snappy;

pub use batch::BatchView;
pub use compression::Compression;
