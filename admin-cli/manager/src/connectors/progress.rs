//! The outcome of one step towards a connector's record.

use super::record::{Connector, Phase};
use crate::process::Exit;

pub enum Progress {
    Done,
    Waiting(String),
    /// The connector or a task has failed on a running worker.
    TaskFailed(String),
    /// The setup cannot run.
    Rejected(String),
}

impl Progress {
    /// For a worker that does not serve. `exit` is its recent exit, and `keeps_failing` says that it is one of several.
    pub fn of_unhealthy(connector: &Connector, number: usize, exit: Option<&Exit>, keeps_failing: bool) -> Progress {
        let Some(exit) = exit else {
            return Progress::Waiting(format!("worker {number} is starting, or cannot reach the brokers"));
        };

        let cause = format!("worker {number} {}", connector.redactor().redact(&exit.cause));
        let failed_at_once = connector.phase == Phase::Creating && exit.code.is_some();
        if failed_at_once || keeps_failing {
            Progress::Rejected(cause)
        } else {
            Progress::Waiting(format!("{cause}, and is restarting"))
        }
    }
}
