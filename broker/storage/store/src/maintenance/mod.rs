//! Work on stored data: truncation, erasure, space reclamation, replacement, scrubbing and repair.

pub(crate) mod journal_erasure;
mod merge;
mod merge_plan;
pub(crate) mod pending;
mod punch;
pub(crate) mod reclaim;
pub(crate) mod repair;
pub(crate) mod replace;
pub(crate) mod scrub;
pub(crate) mod upgrade;
pub(crate) mod urgency;
