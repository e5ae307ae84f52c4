//! Reads, searches and formats records.

pub mod cursor;
pub mod format;
mod json_text;
pub mod scan;
pub mod search;
