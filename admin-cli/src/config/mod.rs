//! `millrace config`: settings of topics, brokers, the cluster, groups and loggers.

mod change;
mod diff;
mod explain;
mod list;
mod target;

use crate::command::command_group;

command_group! {
    /// List, explain, compare and change settings of topics, brokers, the cluster, groups and loggers.
    ///
    /// Cluster settings apply to every broker, and broker settings are the defaults for topics and groups. For loggers,
    /// the key is the logger name and the value is its level.
    Config {
        List(list::List),
        Get(list::Get),
        Set(change::Set),
        Unset(change::Unset),
        Explain(explain::Explain),
        Diff(diff::Diff),
    }
}
