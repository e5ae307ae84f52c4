//! What the exit code says. Scripts rely on it: codes are added, never changed.

use std::process::ExitCode;

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    Failed = 1,
    /// clap ends with it, too.
    Usage = 2,
    Unreachable = 3,
    NotPermitted = 4,
    Partly = 5,
    Unwell = 6,
    /// What shells say of a program that SIGINT ended.
    Interrupted = 130,
}

impl Exit {
    /// Every code with its meaning, for `--help`.
    pub const ALL: [(Exit, &'static str); 8] = [
        (Exit::Done, "done"),
        (Exit::Failed, "refused or failed; nothing was done, or the message says what was"),
        (Exit::Usage, "the command line makes no sense, or lacks --yes"),
        (Exit::Unreachable, "no broker answers, or the settings do not fit its listener"),
        (Exit::NotPermitted, "the log-in was refused, or the user lacks the right"),
        (Exit::Partly, "done for some, refused for others"),
        (Exit::Unwell, "done, and what was looked at is not well"),
        (Exit::Interrupted, "interrupted by Ctrl-C"),
    ];

    /// The table for `millrace --help`.
    pub fn help() -> String {
        let rows = Exit::ALL.iter().map(|(exit, meaning)| format!("  {:<4} {meaning}\n", *exit as u8));
        rows.collect()
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}
