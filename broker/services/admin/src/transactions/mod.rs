//! Open transactions, including hanging ones, and how to abort them.

mod abort;
mod open;
mod partitions;

pub use abort::Abort;
pub use open::{Blocked, OPEN_STATES, Open, Owner, Survey, survey};
