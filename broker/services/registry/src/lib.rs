//! The schema registry: Confluent's REST API on the topic `_schemas`, and a client for it. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
pub mod client;
pub mod decide;
mod error;
pub mod messages;
pub mod model;
mod port;
mod registry;
mod rights;
pub mod state;
mod store;
mod validation;

pub use error::{Code, RegistryError};
pub use port::{Authentication, Credentials, Port, SignIn};
pub use registry::{Call, Registry, Settings, Stats};
pub use rights::Caller;
pub use store::{Snapshot, issued_ids};
