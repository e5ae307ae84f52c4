//! `millrace group`.

mod aws_consumer;
mod delete;
mod delete_offsets;
mod describe;
mod explain;
mod list;
mod offsets_file;
mod reset_offsets;

use crate::command::command_group;

command_group! {
    /// Inspect consumer groups, reset their offsets, and delete them.
    Group {
        List(list::List),
        Describe(describe::Describe),
        Explain(explain::Explain),
        ResetOffsets(reset_offsets::ResetOffsets),
        DeleteOffsets(delete_offsets::DeleteOffsets),
        Delete(delete::Delete),
    }
}

/// Example set-up: an empty group that has consumed two of five records.
const READ: &[&str] = &["seq 5 | kcat -P -t orders", "kcat -G billing -c 2 -X auto.offset.reset=earliest orders"];
