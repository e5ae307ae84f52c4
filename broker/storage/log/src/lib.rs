//! The partition log: validates record batches, assigns offsets, stores and reads them. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod append;
mod append_times;
pub mod cleaner;
mod compat;
pub mod config;
mod copy_origin;
pub mod dir;
mod epoch_lookup;
pub mod epochs;
pub mod error;
mod evicted_time;
mod high_watermark;
mod isolation;
mod location;
pub mod manager;
pub mod mover;
pub mod partition_log;
pub mod producer;
mod producer_cache;
mod remote;
pub mod remote_state;
mod replacement;
mod replicated;
mod retention;
pub mod rows;
pub mod salvage;
pub mod state;
#[cfg(test)]
mod testing;
pub mod time_index;
pub mod transactions;
mod unread;
pub mod validate;

pub use config::TimestampType;
pub use copy_origin::CopyOrigin;
pub use dir::{DirSetup, LogDir};
pub use epochs::{EpochEnd, EpochStart};
pub use error::{AppendError, LogError, RecordError};
pub use manager::{LogManager, LogRequest, PartitionKey, Slot};
pub use mover::{LogCopy, MOVE_STEP_BYTES};
pub use partition_log::{Appended, FollowerAppended, Incoming, LeaderAppend, PartitionLog};
pub use producer::{Producer, TxnGuard};
pub use remote_state::RemoteState;
pub use replacement::Replacement;
pub use state::LogDerive;
pub use time_index::TimestampOffset;
pub use transactions::CompletedTxn;
pub use unread::FirstUnread;
pub use validate::{Origin, ValidateSpec, Validated, validate};

#[doc(hidden)]
pub use crate::compat::*;
