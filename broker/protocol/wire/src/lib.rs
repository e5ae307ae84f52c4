//! The Kafka wire protocol: request headers, frames, a generic codec on the `kafka-protocol` crate, zero-copy codecs
//! for Produce and Fetch, and a small client for tools and tests.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod client;
pub mod codec;
mod compat;
mod declare;
mod deferred;
pub mod extensions;
pub mod fetch;
pub mod follower_fetch;
pub mod frame;
pub mod header;
mod layouts;
pub mod message;
pub mod messages;
pub mod produce;
pub mod read;
#[cfg(any(test, fuzzing))]
pub mod sample;
pub mod sasl;
pub mod validate;
mod vectored;
pub mod write;

pub use client::{Client, ClientError};
pub use codec::{CodecError, decode_request, decode_response, encode_response};
pub use deferred::{Deferred, DeferredBytes};
pub use frame::Frame;
pub use header::RequestHeader;
pub use kafka_protocol as kp;
pub use message::{WireRequest, WireResponse};
pub use millrace_schema::Records;
pub use vectored::Vectored;

#[doc(hidden)]
pub use crate::compat::*;
