//! Names and panic policies for a node's long-lived tasks. See `README.md`.

mod backoff;
mod hook;
#[cfg(debug_assertions)]
mod inject;
mod policy;

pub use backoff::Backoff;
pub use hook::{install_panic_hook, panic_count};
pub use policy::{TaskPanic, blocking, critical, critical_failure, critical_thread, restarting, spawn_critical};
