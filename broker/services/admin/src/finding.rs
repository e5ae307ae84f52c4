//! A doctor finding and its remedy.

use millrace_wire::extensions::LinkFinding;
use serde::Serialize;

/// Ordered from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something is broken.
    Problem,
    /// Something will break, or cannot tolerate another failure.
    Warning,
    /// Possibly intentional.
    Note,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub what: String,
    pub remedy: String,
    /// A command that fixes it, if there is one.
    pub command: Option<String>,
}

impl Finding {
    pub fn new(severity: Severity, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity, what: what.into(), remedy: remedy.into(), command: None }
    }

    /// Sets the command that fixes it.
    #[must_use]
    pub fn command(self, line: impl Into<String>) -> Finding {
        Finding { command: Some(line.into()), ..self }
    }

    /// Removes a command that cannot run without an active controller.
    pub fn defer_command(&mut self) {
        if self.command.take().is_some() {
            "Restore the controller quorum, and run `millrace doctor` again.".clone_into(&mut self.remedy);
        }
    }
}

impl From<&LinkFinding> for Finding {
    fn from(found: &LinkFinding) -> Finding {
        let severity = if found.is_problem { Severity::Problem } else { Severity::Warning };
        match found.remedy.split_once('\n') {
            Some((remedy, command)) => Finding::new(severity, &found.what, remedy).command(command),
            None => Finding::new(severity, &found.what, &found.remedy),
        }
    }
}
