//! Integration tests of the partition log.
#![allow(clippy::unwrap_used)]

mod append_times;
mod compaction;
mod dir_moves;
mod model;
mod producer_eviction;
