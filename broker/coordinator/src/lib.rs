//! Runtime for a state machine that is replicated through an internal topic. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod batch;
pub mod memory;
pub mod storage;
