//! `millrace configuration list` and `history`.

use clap::Args;
use serde::Serialize;

use super::describe;
use crate::admin::operations::{Operation, operations};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Row};
use crate::timestamp::second;

/// List configurations.
#[derive(Debug, Args)]
pub struct List {}

#[derive(Debug, Serialize)]
pub struct Listed {
    name: String,
    /// The latest revision number.
    latest: i32,
    /// The active revision number; null if none is active.
    in_force: Option<i32>,
    /// Creation time of the latest revision, in epoch milliseconds.
    revised_ms: i64,
    /// The latest revision's description.
    description: String,
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("CONFIGURATION", |listed| listed.name.clone());
        columns.number("LATEST", |listed| listed.latest);
        columns.number("APPLIED", |listed| match listed.in_force {
            Some(number) if number == listed.latest => Cell::good(number.to_string()),
            other => other.into(),
        });
        columns.text("REVISED", |listed| second(listed.revised_ms));
        columns.text("DESCRIPTION", |listed| listed.description.clone());
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration list")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let reported = describe(cx.cluster().await?, None).await?;
        let in_force = reported.in_force.as_deref().and_then(|id| id.rsplit_once(':'));
        let listed = reported.configurations.into_iter().filter_map(|configuration| {
            let latest = configuration.revisions.into_iter().last()?;
            let number = in_force.filter(|(name, _)| *name == configuration.name).map(|(_, number)| number);
            Some(Listed {
                name: configuration.name,
                latest: latest.number,
                in_force: number.and_then(|number| number.parse().ok()),
                revised_ms: latest.created_ms,
                description: latest.description,
            })
        });

        Ok(listed.collect())
    }
}

/// List applied revisions, oldest first.
#[derive(Debug, Args)]
pub struct History {}

impl Subcommand for History {
    type Output = Vec<Operation>;

    const EXAMPLES: &'static [Example] = &[example("millrace configuration history")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Operation>, Error> {
        let mut all = operations(cx.cluster().await?, None).await?;
        all.retain(|operation| operation.kind == "apply");
        Ok(all)
    }
}
