//! The names and contents of S3 objects.

pub mod compression;
pub mod layout;
pub mod parquet;
