//! Integration tests of the key-value store.
#![allow(clippy::unwrap_used)]

mod durability;
mod rocksdb_build;
