//! `millrace link`.

mod change;
mod check;
mod comparison;
mod losses;
mod move_group;
mod options;
mod promote;
mod requests;
mod status;
mod verify;

use crate::command::command_group;

command_group! {
    /// Copy another cluster with the same offsets, for a migration or for disaster recovery.
    ///
    /// The brokers pull from Apache Kafka 2.8 or later, Amazon MSK or Millrace, and write nothing there. Copied topics
    /// are read-only until they are promoted.
    Link {
        Check(check::Check),
        Create(change::Create),
        List(status::List),
        Status(status::Status),
        Alter(change::Alter),
        Pause(change::Pause),
        Resume(change::Resume),
        Verify(verify::Verify),
        MoveGroup(move_group::MoveGroup),
        Promote(promote::Promote),
        Delete(change::Delete),
    }
}
