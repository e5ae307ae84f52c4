//! Writes RocksDB's block-based table format (version 5), so that a journal segment can become a data file in place.

pub(crate) mod block;
pub(crate) mod table;
