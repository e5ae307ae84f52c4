//! Replicas whose older records are in the bucket. `broker/storage/tiering` does the I/O.

mod local_starts;
mod rebuild;
mod retention;
mod stop;

pub use rebuild::{Rebuild, RebuiltLog};
pub use retention::Eviction;
