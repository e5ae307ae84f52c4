//! `millrace user`: who can log in with SCRAM.

mod delete;
mod list;
mod password;

use crate::command::noun;

noun! {
    /// Create and delete users who log in with SCRAM, and change their passwords.
    ///
    /// Users of PLAIN and of tokens are not kept by the cluster, and stand in the configuration of its brokers.
    User {
        List(list::List),
        Create(password::Create),
        Password(password::Password),
        Delete(delete::Delete),
    }
}
