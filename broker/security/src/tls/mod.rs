//! TLS: builds `rustls` configurations from Kafka's `ssl.*` settings, and maps client certificates to principals.

mod client;
mod context;
mod error;
#[cfg(test)]
mod forgery_tests;
mod glance;
mod name;
mod node;
mod pem;
mod principal;
mod settings;
mod store;
mod suites;
mod trust;
mod verifier;

#[cfg(test)]
mod tests;

pub use client::client_config;
pub use context::{NoPrincipal, Proof, TlsContext};
pub use error::TlsError;
pub use glance::Glance;
pub use node::NotTheNode;
pub use settings::{SETTINGS as TLS_SETTINGS, TlsSettings};
