//! The subcommands of `millrace cluster` that use the manager.

mod change;
mod show;

pub use change::{Create, Delete, Scale};
pub use show::{Export, List, Logs};
