//! Decides what a change writes. Nothing here does I/O or reads a clock, and parsing may take seconds.

mod candidate;
mod compatibility;
mod delete;
mod erase;
mod register;
mod settings;
mod sources;
#[cfg(test)]
mod tests;

pub(crate) use candidate::Candidate;
pub(crate) use compatibility::reasons;
pub use delete::{Deletion, delete_context, delete_subject, delete_version};
pub use register::register;
pub use settings::{delete_config, delete_mode, set_config, set_mode};
pub(crate) use sources::are_equivalent;
pub(crate) use sources::{derive, parse, referenced};
