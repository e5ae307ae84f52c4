//! Storage: the only crate that links RocksDB or opens data files. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod allocator;
mod api;
mod buckets;
mod core;
mod damage;
mod directory;
mod engine;
mod extent;
mod faults;
mod handle;
mod ingest;
mod inspect;
mod journal;
mod memory;
mod offline;
mod options;
mod page_cache;
mod plog;
mod process;
mod read;
mod recover;
mod registration;
mod remains;
mod repair;
mod rows;
mod runs;
mod scrub;
mod space;
mod sst;
mod stats;
mod store;
mod upkeep;

pub use allocator::allocator_options;
pub use api::*;
pub use faults::{Faults, FaultyIo};
pub use journal::io::{ALIGN, AlignedBuf, DiskIo, JournalFile, JournalIo};
pub use memory::{MemoryDisk, MemoryStore};
#[doc(hidden)]
pub use offline::fuzz_segment;
pub use offline::{OfflineStore, StoredBatch, StoredLog};
pub use options::{Expect, StoreOptions};
pub use process::end_process;
pub use registration::{Registration, RegistrationMark, forget_registration};
pub use stats::{EngineStats, LATENCY_BUCKETS_US, Latency, StoreStats};
pub use store::{RocksLogStore, open_log_store};

// They appear in this crate's traits.
pub use millrace_kv::{Kv, KvBatch, KvOp, StoreError};

// Former paths.
#[doc(hidden)]
pub use millrace_kv::{KvStore, MemoryKv};
