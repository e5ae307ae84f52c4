//! Managed clusters: Amazon MSK's API, and the brokers behind it.

mod admin;
pub mod api;
mod certificates;
mod configuration;
mod driver;
mod helm;
mod operation;
mod properties;
mod reconcile;
mod record;
mod service;
mod spec;
mod steps;

pub use driver::Driver;
pub use service::{Clusters, Placement};
