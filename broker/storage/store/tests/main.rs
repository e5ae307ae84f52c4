//! Integration tests of the store.
#![allow(clippy::unwrap_used)]

mod background_damage;
mod common;
mod conformance;
mod damage;
mod deferred_reads;
mod erasure;
mod faults;
mod model;
mod page_cache;
mod salvage;
mod space;
mod write_once;
