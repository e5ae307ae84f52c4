//! The partition log: validates record batches, assigns offsets, stores and reads them. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod append;
mod append_times;
pub mod cleaner;
pub mod config;
mod copy_origin;
pub mod dir;
mod epoch_lookup;
pub mod epochs;
pub mod error;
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

// Former paths.
#[doc(hidden)]
pub use {manager::LogRequest as Wanted, millrace_records::BatchView, millrace_records::Compression};
#[doc(hidden)]
pub mod batch {
    pub use millrace_records::batch::{
        BatchHeader as HeaderFields, HEADER_LEN as HEADER, HEADER_LEN_UP_TO_MAGIC as UP_TO_MAGIC,
        LOG_OVERHEAD as LENGTH_PREFIX, NO_LEADER_EPOCH as NO_EPOCH, increment_sequence as add_sequence,
        set_codec as patch_codec, set_max_timestamp as patch_timestamps, set_offset_and_epoch as patch,
        update_crc as seal, *,
    };
}
#[doc(hidden)]
pub mod compress {
    pub use millrace_records::compression::{decompression_limit as expansion_budget, *};
}
#[doc(hidden)]
pub mod record {
    pub use millrace_records::DecodeError as Malformed;
    pub use millrace_records::record::{RecordInfo as RecordFacts, skip_record as next_record, *};
}
