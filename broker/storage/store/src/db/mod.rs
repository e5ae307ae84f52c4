//! The RocksDB instance of a log store: column families, the catalogue of buckets, and the read path.

pub(crate) mod catalogue;
pub(crate) mod changes;
mod copy_budget;
pub(crate) mod damage;
pub(crate) mod data_files;
pub(crate) mod dead_bytes;
pub(crate) mod engine;
mod file_system;
pub(crate) mod index;
pub(crate) mod page_cache;
pub(crate) mod read;
mod read_by_key;
mod read_by_place;
mod shared_batches;
pub(crate) mod summary;
