//! The I/O around `broker/coordinators/share`: the share partitions that this broker leads, and the calls to share coordinators.
//!
//! ```text
//! ShareFetch ─▶ registry: session ─▶ hosted: acknowledge ─▶ task: write ─▶ persister ─▶ share coordinator
//!                                └─▶ fetch: read the log, acquire    └─▶ dead_letters
//! ```

mod dead_letters;
pub mod fetch;
pub mod group_state;
mod history;
pub mod partitions;
mod persister;
mod service;
mod task;

pub use service::{host, open_session};
