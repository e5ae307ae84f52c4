//! `millrace backup`.

mod create;
mod manifest;
mod restore;

use crate::command::noun;

noun! {
    /// Back up a running cluster, and restore its nodes.
    Backup {
        Create(create::Create),
        Restore(restore::Restore),
    }
}
