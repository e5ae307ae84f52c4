//! `millrace broker`.

mod describe;
mod drain;
mod list;
mod log_dirs;
mod maintenance;
mod remove;
mod undrain;

pub use list::List;

use crate::command::command_group;

command_group! {
    /// List, describe, drain and unregister brokers, and put them into maintenance mode.
    Broker {
        List(List),
        Describe(describe::Describe),
        LogDirs(log_dirs::LogDirs),
        Drain(drain::Drain),
        Undrain(undrain::Undrain),
        Remove(remove::Remove),
    }
    groups {
        Maintenance(maintenance::Maintenance),
    }
}
