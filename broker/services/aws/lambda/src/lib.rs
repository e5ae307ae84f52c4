//! Lambda's event source mappings, from Kinesis streams and Kafka topics. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod delivery;
mod documents;
mod event;
pub mod filter;
mod memory;
mod positions;
mod response;
mod rules;
mod service;

pub use api::API;
pub use positions::mappings;
pub use service::{Lambda, Stats};
