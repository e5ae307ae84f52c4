//! What an operator should know about a topic, a group, an ACL or a quota.

use std::collections::{BTreeMap, BTreeSet};

use millrace_wire::extensions::LinkFinding;
use serde::{Deserialize, Serialize};

/// Names in one line of a summary; the rest are only counted.
const MAX_NAMES: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Something that the link selects is not being copied.
    Problem,
    Warning,
    /// Ordinary lag, or a difference that may be intended. Summaries leave it out.
    Note,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Problem => "problem",
            Severity::Warning => "warning",
            Severity::Note => "note",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub severity: Severity,
    /// Empty if it concerns the whole source.
    pub name: String,
    /// The topic of a group's offsets.
    pub topic: Option<String>,
    pub what: String,
    pub remedy: String,
    pub command: Option<String>,
}

impl Finding {
    pub fn of_topic(&mut self, topic: &str) {
        self.topic = Some(topic.to_owned());
    }

    pub fn with_command(&mut self, command: String) {
        self.command = Some(command);
    }

    pub fn text(&self) -> String {
        if self.name.is_empty() { self.what.clone() } else { format!("{}: {}", self.name, self.what) }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Findings(pub Vec<Finding>);

impl Findings {
    pub fn problem(&mut self, name: &str, what: impl ToString, remedy: &str) -> &mut Finding {
        self.add(Severity::Problem, name, what, remedy)
    }

    pub fn warning(&mut self, name: &str, what: impl ToString, remedy: &str) -> &mut Finding {
        self.add(Severity::Warning, name, what, remedy)
    }

    pub fn note(&mut self, name: &str, what: impl ToString) -> &mut Finding {
        self.add(Severity::Note, name, what, "")
    }

    pub fn add(&mut self, severity: Severity, name: &str, what: impl ToString, remedy: &str) -> &mut Finding {
        let at = self.0.len();
        self.0.push(Finding {
            severity,
            name: name.to_owned(),
            topic: None,
            what: what.to_string(),
            remedy: remedy.to_owned(),
            command: None,
        });
        &mut self.0[at]
    }

    /// Sorts by severity, and keeps the first `limit`.
    pub fn truncate(&mut self, limit: usize) {
        self.0.sort();
        self.0.dedup();

        if let Some(severity) = self.0.get(limit).map(|finding| finding.severity) {
            self.0.truncate(limit);
            self.add(severity, "", format!("only {limit} differences of one kind are listed"), "Resolve these first.");
        }
    }
}

/// Problems and then warnings. Names with the same finding share one entry.
pub(crate) fn summarize<'a>(findings: impl IntoIterator<Item = &'a Finding>, limit: usize) -> Vec<LinkFinding> {
    let mut grouped: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for finding in findings.into_iter().filter(|finding| finding.severity != Severity::Note) {
        let names = grouped.entry((finding.severity, &finding.what, &finding.remedy, &finding.command)).or_default();
        names.extend(Some(finding.name.as_str()).filter(|name| !name.is_empty()));
    }

    let entries = grouped.into_iter().take(limit).map(|((severity, what, remedy, command), names)| LinkFinding {
        is_problem: severity == Severity::Problem,
        what: with_names(&names, what),
        remedy: command.as_ref().map_or_else(|| remedy.clone(), |command| format!("{remedy}\n{command}")),
    });
    entries.collect()
}

fn with_names(names: &BTreeSet<&str>, what: &str) -> String {
    let shown = Vec::from_iter(names.iter().take(MAX_NAMES).copied()).join(", ");

    match names.len() {
        0 => what.to_owned(),
        1..=MAX_NAMES => format!("{shown}: {what}"),
        count => format!("{shown} and {} more: {what}", count - MAX_NAMES),
    }
}
