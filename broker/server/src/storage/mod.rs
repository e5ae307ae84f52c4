//! Keeps the data directories intact while the broker runs: scrubbing, repair, fault reports and backups.
//! `docs/recovery.md` describes the behaviour.

mod backup;
mod faults;
pub(crate) mod layout;
pub(crate) mod partition_list;

pub use backup::Backups;
pub use faults::{Fault, FaultKind, StorageHealth};
