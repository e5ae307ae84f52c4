//! The two threads of a store. The committer writes the journal; the ingester moves it into RocksDB.

mod commit_delay;
pub(crate) mod committer;
pub(crate) mod ingester;
mod ingestion;
mod segment_files;
mod segment_part;
