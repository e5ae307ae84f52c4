//! The share sessions and share partitions of this broker. The modules beside this one do their I/O.

mod hosted;
mod registry;
mod turns;

pub use hosted::{Hosted, rules};
pub use registry::Registry;
pub(crate) use registry::State;
pub(crate) use turns::TURN_TIMEOUT_MS;
