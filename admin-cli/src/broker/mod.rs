//! `millrace broker`.

mod describe;
mod drain;
mod list;
mod log_dirs;
mod remove;
mod undrain;

pub use list::List;

use crate::command::command_group;

command_group! {
    /// List, describe, drain and unregister brokers.
    Broker {
        List(List),
        Describe(describe::Describe),
        LogDirs(log_dirs::LogDirs),
        Drain(drain::Drain),
        Undrain(undrain::Undrain),
        Remove(remove::Remove),
    }
}
