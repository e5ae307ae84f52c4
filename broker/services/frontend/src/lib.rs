//! What the services share: access to the cluster as a Kafka client, and their callers' quotas. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod child;
pub mod cluster;
mod compat;
mod host;
pub mod quotas;

pub use host::Host;

#[doc(hidden)]
pub use crate::compat::*;
