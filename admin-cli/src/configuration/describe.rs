//! `millrace configuration describe`.

use clap::Args;
use millrace_wire::extensions::BrokerRevision;
use serde::Serialize;

use super::{RevisionRef, chosen, describe};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};
use crate::timestamp::second;

/// Show a revision's settings, the revision history, and the revision each broker runs.
#[derive(Debug, Args)]
pub struct Describe {
    /// Configuration or revision, such as production or production:3
    #[arg(value_name = "NAME[:REVISION]")]
    configuration: RevisionRef,
}

/// A configuration with one of its revisions.
#[derive(Debug, Serialize)]
pub struct Described {
    name: String,
    /// The displayed revision number.
    revision: i32,
    /// In the format of server.properties.
    properties: String,
    /// The active revision, such as production:3; null if none.
    in_force: Option<String>,
    revisions: Vec<Revision>,
    brokers: Vec<Broker>,
}

#[derive(Debug, Serialize)]
struct Revision {
    number: i32,
    created_ms: i64,
    description: String,
}

/// A broker's current revision.
#[derive(Debug, Serialize)]
struct Broker {
    id: i32,
    /// Null if it runs no configuration or has not reported one.
    runs: Option<String>,
    /// The revision that it failed to start with.
    refused: Option<String>,
    reason: Option<String>,
}

impl Row for Revision {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("REVISION", |revision| revision.number);
        columns.text("CREATED", |revision| second(revision.created_ms));
        columns.text("DESCRIPTION", |revision| revision.description.clone());
    }
}

impl Row for Broker {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("BROKER", |broker| broker.id);
        columns.text("RUNS", |broker| broker.runs.clone());
        columns.text("FAILED REVISION", |broker| broker.refused.clone().map(Cell::bad));
        columns.text("AS", |broker| broker.reason.clone());
    }
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        page.fields([
            ("configuration", format!("{}:{}", self.name, self.revision).into()),
            ("applied", self.in_force.clone().into()),
        ]);
        page.gap();
        for line in self.properties.trim_end().lines() {
            page.line(line);
        }
        page.gap();
        page.table(&self.revisions);
        page.gap();
        page.table(&self.brokers);
    }

    fn names(&self) -> Vec<String> {
        vec![format!("{}:{}", self.name, self.revision)]
    }
}

impl Subcommand for Describe {
    type Output = Described;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration describe production")
        .given(&["millrace configuration create production -c num.partitions=3"])];

    async fn run(self, cx: &mut Cx) -> Result<Described, Error> {
        let reported = describe(cx.cluster().await?, Some(&self.configuration.name)).await?;
        let shown = chosen(reported.configurations.clone(), &self.configuration)?;
        let revisions = reported.configurations.into_iter().flat_map(|configuration| configuration.revisions);
        let revisions = revisions.map(|one| Revision {
            number: one.number,
            created_ms: one.created_ms,
            description: one.description,
        });
        let broker = |BrokerRevision { broker: id, runs, refused, reason, .. }| Broker { id, runs, refused, reason };

        Ok(Described {
            name: self.configuration.name,
            revision: shown.number,
            properties: shown.properties.unwrap_or_default(),
            in_force: reported.in_force,
            revisions: revisions.collect(),
            brokers: reported.brokers.into_iter().map(broker).collect(),
        })
    }
}
