//! The Kafka wire protocol: request headers, frames, a generic codec on the `kafka-protocol` crate, zero-copy codecs
//! for Produce and Fetch, and a small client for tools and tests.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod client;
pub mod codec;
pub mod fetch;
pub mod follow;
pub mod frame;
pub mod guard;
pub mod header;
pub mod login;
pub mod message;
pub mod own;
pub mod produce;
pub mod read;
#[cfg(any(test, fuzzing))]
pub mod sample;
mod schema;
pub mod write;

pub use client::{Client, ClientError};
pub use codec::{CodecError, decode_request, encode_response};
pub use frame::Frame;
pub use header::RequestHeader;
pub use kafka_protocol as kp;
pub use message::{WireRequest, WireResponse};
