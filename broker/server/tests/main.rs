//! Integration tests of the broker process and its API handlers.
#![allow(clippy::unwrap_used)]

mod readme;
mod reference;
mod replication;
mod rights;
mod roles;
mod start;
