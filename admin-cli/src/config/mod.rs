//! `millrace config`: settings of topics, brokers, the cluster, groups and loggers.

mod change;
mod diff;
mod explain;
mod list;
mod target;

use crate::command::noun;

noun! {
    /// See, explain, compare and change settings of topics, brokers, the cluster, groups and loggers.
    ///
    /// What is set for the cluster holds for each of its brokers, and what brokers have is the default of topics and
    /// groups. A logger's name is a key, and its level the value.
    Config {
        List(list::List),
        Get(list::Get),
        Set(change::Set),
        Unset(change::Unset),
        Explain(explain::Explain),
        Diff(diff::Diff),
    }
}
