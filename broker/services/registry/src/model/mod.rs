//! What the registry stores. The JSON of these types is that of both the API and the topic.

mod config;
mod contract;
mod definition;
mod nullable;
pub mod subject;

pub use config::{Config, Level, Mode};
pub use contract::{Metadata, RuleSet};
pub use definition::{Definition, Guid, Reference};
pub(crate) use nullable::or_default;
