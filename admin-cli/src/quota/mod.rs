//! `millrace quota`.

mod change;
mod entity;
mod list;

use crate::command::command_group;

command_group! {
    /// List and change per-broker quotas of users, client IDs and IP addresses.
    ///
    /// Users and client IDs have producer_byte_rate and consumer_byte_rate (bytes per second), request_percentage
    /// (percent of one thread) and controller_mutation_rate (partitions created or deleted per second). IP addresses
    /// have connection_creation_rate (connections per second). The most specific matching quota applies.
    Quota {
        List(list::List),
        Set(change::Set),
        Unset(change::Unset),
    }
}
