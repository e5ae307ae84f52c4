//! The handlers, one file for each group of operations.

pub mod consumers;
pub mod encryption;
pub mod get;
mod names;
pub mod policies;
pub mod put;
pub mod scaling;
pub mod settings;
mod shapes;
pub mod shards;
pub mod streams;
pub mod subscribe;
pub mod tags;
