//! The two threads of a store. The committer writes the journal; the ingester moves it into RocksDB.

pub(crate) mod committer;
pub(crate) mod ingester;
mod ingestion;
