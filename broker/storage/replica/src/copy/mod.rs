//! The leader of a partition that a link copies from another cluster, without network I/O. `broker/storage/link` sends the
//! requests.

mod append;
mod batches;
mod copier;
mod failure;
mod gap;
mod tail;

pub use append::CopiedTxn;
pub use copier::{Copier, Need, SourceData, SourceEnds, SourcePosition, TombstoneWindow};
pub use failure::{CopyError, CopyFailure};
