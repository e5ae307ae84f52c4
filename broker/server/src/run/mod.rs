//! Process startup and shutdown.

mod access_keys;
pub mod args;
mod ballast;
mod controller;
mod controller_clients;
mod coordinators;
mod damaged_store;
mod endpoints;
pub mod file_limit;
mod full_dirs;
pub mod identity;
mod initial_topics;
mod lifecycle;
mod metadata_applier;
pub mod node;
mod options;
pub mod program;
mod readiness;
mod rebuild;
mod redundancy;
mod restored;
mod running;
mod stale_store;
pub mod start;
mod storage_tool;
mod stores;
mod tasks;

pub use crate::error::StartError;

#[doc(hidden)]
pub use crate::compat::in_run::*;
