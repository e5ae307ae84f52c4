//! Collects what an operator should know, with a bound on its size.

use std::collections::BTreeMap;

use millrace_wire::extensions::LinkFinding;

/// Names in one finding; the rest are only counted.
const MAX_NAMES: usize = 10;
const MAX_FINDINGS: usize = 100;

/// Topics or groups with the same finding share one entry.
#[derive(Debug, Clone, Default)]
pub(crate) struct Findings(BTreeMap<Kind, Names>);

/// Problems sort first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    is_warning: bool,
    what: String,
    remedy: &'static str,
}

#[derive(Debug, Clone, Default)]
struct Names {
    shown: Vec<String>,
    count: usize,
}

impl Findings {
    /// `subject` is the name of a topic or a group, or empty.
    pub fn problem(&mut self, subject: &str, what: impl ToString, remedy: &'static str) {
        self.add(subject, Kind { is_warning: false, what: what.to_string(), remedy });
    }

    pub fn warning(&mut self, subject: &str, what: impl ToString, remedy: &'static str) {
        self.add(subject, Kind { is_warning: true, what: what.to_string(), remedy });
    }

    fn add(&mut self, subject: &str, kind: Kind) {
        let names = self.0.entry(kind).or_default();
        if subject.is_empty() || names.shown.last().is_some_and(|last| last == subject) {
            return;
        }

        names.count += 1;
        if names.shown.len() < MAX_NAMES {
            names.shown.push(subject.to_owned());
        }
    }

    pub fn to_wire(&self) -> Vec<LinkFinding> {
        self.0.iter().take(MAX_FINDINGS).map(|(kind, names)| finding(kind, names)).collect()
    }
}

fn finding(kind: &Kind, names: &Names) -> LinkFinding {
    let what = match (names.count, names.count - names.shown.len()) {
        (0, _) => kind.what.clone(),
        (_, 0) => format!("{}: {}", names.shown.join(", "), kind.what),
        (_, more) => format!("{} and {more} more: {}", names.shown.join(", "), kind.what),
    };
    LinkFinding { is_problem: !kind.is_warning, what, remedy: kind.remedy.to_owned() }
}
