//! `millrace group`.

mod delete;
mod describe;
mod explain;
mod list;
mod reset_offsets;

use crate::command::noun;

noun! {
    /// See how far groups of consumers have read, have them read from elsewhere, and delete them.
    Group {
        List(list::List),
        Describe(describe::Describe),
        Explain(explain::Explain),
        ResetOffsets(reset_offsets::ResetOffsets),
        Delete(delete::Delete),
    }
}

/// For examples: a group that has read two of five records, and has no members.
const READ: &[&str] = &["seq 5 | kcat -P -t orders", "kcat -G billing -c 2 -X auto.offset.reset=earliest orders"];
