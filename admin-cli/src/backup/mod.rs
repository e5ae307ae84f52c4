//! `millrace backup`.

mod bucket;
mod create;
mod cut;
mod manifest;
mod restore;
mod sparse;
mod take_over;

use crate::command::command_group;

command_group! {
    /// Back up a running cluster, and restore its nodes.
    Backup {
        Create(create::Create),
        Restore(restore::Restore),
        TakeOver(take_over::TakeOver),
    }
}
