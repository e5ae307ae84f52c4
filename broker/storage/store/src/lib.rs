//! Partition storage: a group-commit journal in front of RocksDB. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allocator;
mod api;
mod batch_rules;
mod compat;
mod core;
mod crc;
mod data_file;
mod db;
mod deferred_read;
mod disk;
mod exit;
mod handle;
mod journal;
mod log_state;
mod maintenance;
mod memory;
mod offline;
mod options;
mod recovery;
mod returning_writer;
mod rows;
mod sst;
mod stats;
mod store;
mod user_rows;
mod workers;

pub use allocator::allocator_options;
pub use api::*;
pub use batch_rules::EXTENT_BATCHES;
pub use disk::aligned::{ALIGN, AlignedBuf};
pub use disk::capped::CappedIo;
#[doc(hidden)]
pub use disk::cost::Bottleneck;
pub use disk::faults::{Faults, FaultyIo};
pub use disk::io::{DiskIo, JournalFile, JournalIo, SegmentIo};
pub use disk::registration::{Registration, RegistrationMark, forget_registration};
pub use exit::end_process;
pub use memory::{MemoryDisk, MemoryStore};
#[doc(hidden)]
pub use offline::fuzz_segment;
pub use offline::{OfflineStore, Salvaged, StoredBatch, StoredLog};
pub use options::{Expect, StoreOptions};
pub use returning_writer::ReturningWriter;
pub use stats::{EngineStats, LATENCY_BUCKETS_US, Latency, StoreStats};
pub use store::{RocksLogStore, open_log_store};

// These appear in this crate's traits.
pub use millrace_kv::{Kv, KvBatch, KvOp, StoreError};

#[doc(hidden)]
pub use crate::compat::*;
