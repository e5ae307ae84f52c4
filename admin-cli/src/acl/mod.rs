//! `millrace acl`.

mod add;
mod binding;
mod list;
mod lockout;
mod policy;
mod remove;
mod test;

use crate::command::command_group;

command_group! {
    /// List, add, remove and test ACLs.
    ///
    /// An ACL allows or denies a principal an operation on a resource. Deny overrides allow. Allowing read, write,
    /// delete or alter also allows describe.
    Acl {
        List(list::List),
        Add(add::Add),
        Remove(remove::Remove),
        Test(test::Test),
    }
}
