//! Kinesis Data Streams on Kafka topics. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod boundaries;
mod compat;
mod history;
mod maintenance;
mod operations;
mod plan;
mod reader;
mod reshard;
pub mod sequence;
mod service;
mod shards;
mod stream;
mod subscriptions;
mod summary;
mod traffic;

pub use api::API;
pub use reader::partition_key;
pub use service::Kinesis;
pub use shards::{Run, Shards};
pub use stream::{MAX_RECORD_BYTES, ShardId, document_key};
pub use summary::{ShardSummary, StreamSummary};
pub use traffic::Counters;
