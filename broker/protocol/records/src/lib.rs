//! The Kafka record batch format (v2): reading, building and compression. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod batch;
mod builder;
pub mod compression;
mod error;
pub mod filter;
pub mod legacy;
mod lz4_reader;
mod marker;
mod page;
mod reader;
pub mod record;
mod renumber;
pub mod schema_id;
mod snappy;
mod zstd_reader;

pub use batch::{BatchHeader, BatchView, HEADER_LEN, LOG_OVERHEAD};
pub use builder::BatchBuilder;
pub use compression::{Compression, decompression_limit};
pub use error::{BatchError, DecodeError};
pub use marker::Marker;
pub use page::PageLimits;
pub use reader::{Batch, Batches, OwnedRecord, Page};
pub use record::MAX_RECORD_OVERHEAD;
