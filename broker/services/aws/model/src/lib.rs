//! The requests and responses of the AWS APIs, generated from AWS's service models. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod bounds;
mod decode;
mod error;
#[macro_use]
mod macros;
mod operation;
mod structure;
#[cfg(test)]
mod tests;
mod types;
mod values;

pub mod analytics;
pub mod cloudwatch;
pub mod connect;
pub mod dynamodb;
pub mod firehose;
pub mod kinesis;
pub mod lambda;
pub mod msk;
pub mod video;
pub mod video_archive;
pub mod video_media;

pub use decode::{Decode, MAX_CBOR_DEPTH, from_cbor, from_json};
pub use error::{InputError, Problem, Violation, required};
pub use operation::{Operation, Route};
pub use values::{BASE64, Blob, Empty, IsoTimestamp, ResponseBlob, Secret, SmallText, Timestamp};
