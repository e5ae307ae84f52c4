//! Exit codes. Scripts depend on them, so codes may be added but never changed.

use std::process::ExitCode;

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    Failed = 1,
    /// Also used by clap.
    Usage = 2,
    Unreachable = 3,
    NotPermitted = 4,
    Partly = 5,
    Unhealthy = 6,
    /// The shell convention for SIGINT.
    Interrupted = 130,
}

impl Exit {
    /// Every code with its meaning, for `--help`.
    pub const ALL: [(Exit, &'static str); 8] = [
        (Exit::Done, "done"),
        (Exit::Failed, "rejected or failed; nothing changed unless the message says so"),
        (Exit::Usage, "invalid command line, or --yes is missing"),
        (Exit::Unreachable, "no broker is reachable, or the settings do not match its listener"),
        (Exit::NotPermitted, "authentication or authorization failed"),
        (Exit::Partly, "partial success"),
        (Exit::Unhealthy, "the command ran and found a problem"),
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
