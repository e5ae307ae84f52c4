//! Something that was found, and what mends it.

use serde::Serialize;

use crate::output::{Cell, Page};

/// How bad it is, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something does not work.
    Problem,
    /// It will stop working, or the next failure hurts.
    Warning,
    /// It may be meant so.
    Note,
}

/// Something that was found.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub what: String,
    /// What mends it, in words.
    remedy: String,
    /// What mends it, to be typed; null where no command does.
    command: Option<String>,
}

impl Finding {
    pub fn new(severity: Severity, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity, what: what.into(), remedy: remedy.into(), command: None }
    }

    /// The command that mends it.
    #[must_use]
    pub fn command(self, line: impl Into<String>) -> Finding {
        Finding { command: Some(line.into()), ..self }
    }

    /// The lines for a person.
    pub fn page(&self, page: &mut Page) {
        page.gap();
        let what = self.what.clone();
        let head = match self.severity {
            Severity::Problem => ("PROBLEM", Cell::bad(what)),
            Severity::Warning => ("WARNING", Cell::warning(what)),
            Severity::Note => ("NOTE", what.into()),
        };
        let remedy = ("remedy ", self.remedy.as_str().into());
        match &self.command {
            Some(command) => page.facts([head, remedy, ("command", command.as_str().into())]),
            None => page.facts([head, remedy]),
        }
    }
}
