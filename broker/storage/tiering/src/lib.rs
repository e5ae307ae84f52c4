//! Tiered storage: uploads partitions to a bucket, reads them back, and deletes what nothing references. See
//! `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

#[macro_use]
mod compat;

pub mod bucket;
pub mod claim;
mod cursor;
pub mod cut;
pub mod damage;
mod error;
pub mod eviction;
pub mod format;
mod host;
pub mod lease;
mod object_set;
mod objects;
pub mod ownership;
mod probe;
mod producers;
pub mod read;
pub mod rebuild;
pub mod restore;
pub mod restore_target;
pub mod retention;
mod settings;
pub mod snapshots;
mod status;
pub mod sweep;
pub mod takeover;
pub mod upload;

pub use cursor::Cursor;
pub use error::{Cause, TieringError};
pub use host::Host;
pub use objects::{Objects, PageCache};
pub use producers::load_state;
pub use settings::Settings;
pub use status::{Activity, Failure, Status};
