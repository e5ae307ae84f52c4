//! The invariants of tiered storage.

pub mod erasure;
pub mod lookups;
pub mod manifest;
pub mod uploads;
