//! `millrace storage`.

mod dump;
mod recover_quorum;
mod repair;
pub mod tool;
mod verify;

use crate::command::command_group;

/// Gives the examples a stopped directory, `data`.
const GIVEN: &[&str] = &[
    "millrace topic create orders",
    "echo hello | millrace produce orders",
    "millrace backup create b",
    "millrace backup restore b data",
];

command_group! {
    /// Check, read and repair the data directory of a stopped node.
    Storage {
        Verify(verify::Verify),
        Dump(dump::Dump),
        Repair(repair::Repair),
        RecoverQuorum(recover_quorum::RecoverQuorum),
    }
}
