//! Integration tests of the partition log.
#![allow(clippy::unwrap_used)]

mod copies;
mod model;
