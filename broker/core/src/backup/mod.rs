//! Takes the snapshots of a backup as one consistent cut. `millrace_replica::BackupCut` has the proof.
//!
//! One broker coordinates the cut, so a slow or killed client cannot prolong the pause of commits.

mod coordinator;
mod participant;

pub use coordinator::{CutReport, cut, is_supported};
pub use participant::{run_blocking, run_step};
