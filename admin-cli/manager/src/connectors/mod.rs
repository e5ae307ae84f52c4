//! Managed connectors: MSK Connect's API, and the Kafka Connect workers behind it. Each connector has its own workers.

pub mod api;
mod connect_client;
mod converge;
mod plugin;
mod reconcile;
mod record;
mod service;
mod spec;
mod worker;
mod worker_configuration;

pub use service::Connectors;
pub use worker::JARS;
