//! The part of DynamoDB's API that the KCL uses for its leases. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod applications;
mod expression;
#[cfg(fuzzing)]
pub mod fuzzing;
mod legacy;
mod names;
mod operations;
mod service;
mod values;

pub use api::API;
pub use applications::applications;
pub use service::DynamoDb;
