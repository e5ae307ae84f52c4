//! The RocksDB instance of a log store: column families, the catalogue of buckets, and the read path.

pub(crate) mod catalogue;
pub(crate) mod damage;
pub(crate) mod engine;
pub(crate) mod index;
pub(crate) mod page_cache;
pub(crate) mod read;
pub(crate) mod summary;
