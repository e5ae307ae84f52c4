//! The differences between this cluster and a link's source, as the link's coordinator finds them.

use std::time::Duration;

use millrace_admin::doctor::{Finding, Severity};
use millrace_admin::links::Link;
use millrace_client::Client;
use millrace_wire::extensions::{CompareLinkRequest, LinkDifference};
use serde::Serialize;

use super::requests::coordinator;
use crate::admin::findings::show;
use crate::command::Cx;
use crate::error::{Error, check};
use crate::output::{Columns, Page, Row};

/// For commands that must also work when the source hangs.
pub const SHORT_WAIT: Duration = Duration::from_secs(3);
pub const LONG_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Serialize)]
pub struct Comparison {
    /// False if no comparison has ended within the wait, so that these are earlier results.
    #[serde(skip)]
    pub is_fresh: bool,
    pub differences: Vec<Difference>,
    /// The differences at the time of each forced promotion.
    pub left_behind: Vec<Difference>,
}

/// See [`LinkDifference`].
#[derive(Debug, Clone, Serialize)]
pub struct Difference {
    pub severity: Severity,
    pub kind: String,
    pub name: String,
    pub topic: Option<String>,
    pub what: String,
    pub remedy: String,
    pub command: Option<String>,
}

impl Comparison {
    pub async fn fetch(client: &Client, link: &Link, wait: Duration) -> Result<Comparison, Error> {
        let max_wait_ms = wait.as_millis().try_into().unwrap_or(i32::MAX);
        let request = CompareLinkRequest { name: link.name.clone(), max_wait_ms };
        let response = match coordinator(client, link).await?.send(&request).await.map_err(Error::from) {
            // Release 0.3 has only the findings of its last round.
            Err(error) if error.is_unsupported() => return Ok(Comparison::of_findings(link)),
            response => response?,
        };
        check(&format!("link {}", link.name), response.error_code, None)?;

        Ok(Comparison {
            is_fresh: response.is_fresh,
            differences: response.differences.into_iter().map(Difference::from).collect(),
            left_behind: response.left_behind.into_iter().map(Difference::from).collect(),
        })
    }

    /// For a report that must also appear while the coordinator fails.
    pub async fn fetch_or_warn(cx: &mut Cx, client: &Client, link: &Link, wait: Duration) -> Comparison {
        Comparison::fetch(client, link, wait).await.unwrap_or_else(|error| {
            cx.warn(&error);
            Comparison { is_fresh: false, ..Comparison::of_findings(link) }
        })
    }

    fn of_findings(link: &Link) -> Comparison {
        let differences = link.findings.iter().map(|finding| Difference {
            severity: finding.severity,
            kind: "topic".to_owned(),
            name: String::new(),
            // It is unknown, so `--topics` leaves the finding out.
            topic: Some(String::new()),
            what: finding.what.clone(),
            remedy: finding.remedy.clone(),
            command: None,
        });
        Comparison { is_fresh: true, differences: differences.collect(), left_behind: Vec::new() }
    }

    pub fn problems(&self) -> impl Iterator<Item = &Difference> {
        self.differences.iter().filter(|difference| difference.severity == Severity::Problem)
    }

    /// Whether the copy may have missed tombstones.
    pub fn doubts_keys(&self, topic: &str) -> bool {
        self.differences.iter().any(|difference| difference.kind == "keys" && difference.name == topic)
    }
}

impl Difference {
    pub fn text(&self) -> String {
        if self.name.is_empty() { self.what.clone() } else { format!("{}: {}", self.name, self.what) }
    }

    pub fn show(&self, page: &mut Page) {
        show(
            &Finding { command: self.command.clone(), ..Finding::new(self.severity, self.text(), &self.remedy) },
            page,
        );
    }
}

impl From<LinkDifference> for Difference {
    fn from(difference: LinkDifference) -> Difference {
        let LinkDifference { severity, kind, name, topic, what, remedy, command } = difference;
        let severity = match severity.as_str() {
            "note" => Severity::Note,
            "warning" => Severity::Warning,
            _ => Severity::Problem,
        };
        Difference { severity, kind, name, topic, what, remedy, command }
    }
}

impl Row for Difference {
    fn columns(columns: &mut Columns<Difference>) {
        columns.text("LEFT BEHIND", |row| row.kind.clone());
        columns.text("NAME", |row| row.name.clone());
        columns.text("DIFFERENCE", |row| row.what.clone());
    }
}
