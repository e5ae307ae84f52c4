//! `millrace quota`: what clients may use.

mod change;
mod entity;
mod list;

use crate::command::noun;

noun! {
    /// See and change what users, client ids and addresses may use of each broker.
    ///
    /// For users and client ids there are producer_byte_rate and consumer_byte_rate in bytes a second, request_percentage
    /// in percent of one thread, and controller_mutation_rate in partitions created and deleted a second; for addresses
    /// connection_creation_rate in connections a second. Of several quotas that fit a client the most special one counts.
    Quota {
        List(list::List),
        Set(change::Set),
        Unset(change::Unset),
    }
}
