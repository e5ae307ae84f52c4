//! Finds the records that the bucket has lost, and keeps their offsets in the metadata until they can be read again.

mod listing;
mod locate;
mod verify;

pub(crate) use locate::has_lost_root;
pub use locate::{Audit, Losses, audit, audit_readable, describe, report, report_failed_reads};
pub use verify::Verifier;
