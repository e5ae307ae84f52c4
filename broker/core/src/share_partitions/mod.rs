//! The share sessions and share partitions of this broker. Their I/O is in `share`.

mod hosted;
mod registry;
mod turns;

pub use hosted::{Hosted, rules};
pub use registry::Registry;
pub(crate) use registry::State;
pub(crate) use turns::TURN_TIMEOUT_MS;
