//! `millrace broker`.

mod drain;
mod list;
mod log_dirs;
mod remove;
mod undrain;

pub use list::List;

use crate::command::command_group;

command_group! {
    /// List, drain and unregister brokers.
    Broker {
        List(List),
        LogDirs(log_dirs::LogDirs),
        Drain(drain::Drain),
        Undrain(undrain::Undrain),
        Remove(remove::Remove),
    }
}
