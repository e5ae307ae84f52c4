//! `millrace txn`.

mod abort;
mod describe;
mod list;

use millrace_admin::transactions::OPEN_STATES;

use crate::command::command_group;

command_group! {
    /// Inspect and abort transactions.
    Txn {
        List(list::List),
        Describe(describe::Describe),
        Abort(abort::Abort),
    }
}

/// Example set-up: one committed transaction.
const COMMITTED: &[&str] = &[
    "echo paid | kcat -P -t orders -X transactional.id=checkout",
    "timeout 60 bash -c 'until [[ $(millrace txn describe checkout) == *CompleteCommit* ]]; do :; done'",
];
