//! `millrace acl`: who may do what.

mod add;
mod binding;
mod list;
mod remove;
mod test;

use crate::command::noun;

noun! {
    /// See, change and try out access rules.
    ///
    /// A rule allows or denies a principal an operation on a resource. One that denies stands over all that allow, and who
    /// may read, write, delete or alter something may also describe it.
    Acl {
        List(list::List),
        Add(add::Add),
        Remove(remove::Remove),
        Test(test::Test),
    }
}
