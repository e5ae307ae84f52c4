//! A small ordered key-value store on RocksDB, and the parts that the partition store shares with it. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod compat;
mod error;
mod memory;
pub mod rocks;
mod store;
pub mod sync_ledger;
pub mod sync_mark;

pub use api::{Kv, KvBatch, KvOp};
pub use error::{StoreError, corrupt, refused};
pub use memory::MemoryKv;
pub use store::KvStore;
