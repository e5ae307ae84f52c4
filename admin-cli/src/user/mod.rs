//! `millrace user`.

mod delete;
mod list;
mod password;

use crate::command::command_group;

command_group! {
    /// Create and delete SCRAM users, and change their passwords.
    ///
    /// PLAIN and OAUTHBEARER users are defined in the broker configuration, not in the cluster metadata.
    User {
        List(list::List),
        Create(password::Create),
        Password(password::Password),
        Delete(delete::Delete),
    }
}
