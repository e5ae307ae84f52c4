//! Integration tests of the store.
#![allow(clippy::unwrap_used)]

mod common;
mod conformance;
mod damage;
mod faults;
mod model;
mod page_cache;
mod space;
mod write_once;
