//! Reads, searches and formats records.

pub mod cursor;
pub mod format;
pub mod scan;
