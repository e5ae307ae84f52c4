//! The data directories: their files, fault reports, repair and compaction.
//! `docs/recovery.md` describes the behaviour.

pub mod cleaner;
pub mod directory_assignments;
mod faults;
pub mod integrity;
pub mod layout;
pub mod partition_list;

pub use faults::{Fault, FaultKind, StorageHealth};

#[doc(hidden)]
pub use crate::compat::in_storage::*;
