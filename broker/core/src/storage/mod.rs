//! The files of a data directory, its fault reports and its backups.
//! `docs/recovery.md` describes the behaviour.

mod backup;
mod faults;
pub mod layout;
pub mod partition_list;

pub use backup::{Backups, Listing};
pub use faults::{Fault, FaultKind, StorageHealth};
