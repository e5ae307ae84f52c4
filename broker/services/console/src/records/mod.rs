//! Reads, searches and formats records.

pub mod bounds;
pub mod cursor;
pub mod format;
mod json_text;
pub mod reading;
pub mod scan;
pub mod search;
