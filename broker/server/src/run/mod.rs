//! From the command line to a running broker and back.

mod access_keys;
pub mod args;
mod ballast;
mod controller;
mod damage;
mod endpoints;
mod error;
pub mod files;
mod fitness;
mod full_dirs;
pub mod identity;
mod images;
mod lifecycle;
pub mod logging;
pub mod node;
mod options;
pub mod program;
mod registration;
mod repair;
mod scrub;
pub mod start;
mod storage_monitor;
mod storage_tool;
mod stores;

pub use error::StartError;
