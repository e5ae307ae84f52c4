//! Finds and repairs damaged batches while the broker runs. `docs/recovery.md` describes the behaviour.

pub mod monitor;
mod repair;
pub mod scrub;
