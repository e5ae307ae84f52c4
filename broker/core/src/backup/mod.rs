//! Takes the snapshots of a backup as one consistent cut. `millrace_replica::BackupCut` has the proof.
//!
//! One broker coordinates the cut, so a slow or killed client cannot prolong the pause of commits. The
//! `snapshot_*` modules are the counterparts for snapshots in the bucket of tiered storage.

mod coordinator;
mod participant;
mod snapshot_body;
mod snapshot_step;
mod snapshots;

pub use coordinator::{CutReport, cut, is_supported};
pub use participant::{run_blocking, run_step};
pub use snapshot_body::{BodyError, SnapshotBody};
pub use snapshot_step::{SNAPSHOT_PAUSE_MS_MAX, run_snapshot_step};
pub use snapshots::{Backups, Listing};
