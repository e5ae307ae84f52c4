//! Writes RocksDB's block-based table format (version 5). RocksDB's own writer reports no positions, and cannot finish
//! a journal segment in place.

pub(crate) mod block;
pub(crate) mod table;
