//! `millrace operation describe`.

use clap::Args;
use serde::Serialize;

use super::PLANNED;
use crate::admin::display::StateCell;
use crate::admin::operation_progress::{follow, forecast};
use crate::admin::operations::{Operation, operations};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render};
use crate::timestamp::second;

/// Example set-up: a running or finished operation that restarts no broker.
const STARTED: &[&str] = &[
    "millrace configuration create small -c metrics.level=PER_BROKER",
    "millrace configuration apply small --no-wait",
];

/// Show an operation's progress per broker, and what it is waiting for.
#[derive(Debug, Args)]
pub struct Describe {
    /// Operation ID
    id: i64,
    /// Show progress until the operation ends
    #[arg(long, short)]
    follow: bool,
}

/// One operation with its steps.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Described(Operation);

impl Render for Described {
    fn page(&self, page: &mut Page) {
        let operation = &self.0;
        page.fields([
            ("operation", operation.id.into()),
            ("does", operation.what().into()),
            ("state", operation.state()),
            ("percent", i32::from(operation.percent).into()),
            ("submitted", format!("{} by {}", second(operation.created_ms), operation.requester).into()),
            ("begun", operation.begun_ms.map(second).into()),
            ("ended", operation.ended_ms.map(second).into()),
            ("still to copy", operation.left_bytes.map(Cell::bytes).into()),
            ("time left", operation.remaining().into()),
            ("waits for", operation.waits_for.clone().into()),
            ("failed because", operation.reason.clone().into()),
        ]);

        page.section(&operation.steps);
    }

    fn names(&self) -> Vec<String> {
        vec![self.0.id.to_string()]
    }
}

impl Subcommand for Describe {
    type Output = Described;

    const EXAMPLES: &'static [Example] = &[
        example("millrace operation describe 1").given(PLANNED),
        example("millrace operation describe 1 --follow").given(STARTED),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Described, Error> {
        if self.follow {
            return follow(cx, self.id).await.map(Described);
        }
        let client = cx.cluster().await?;
        let found = operations(client, Some(self.id)).await?.into_iter().next();
        let found = found.ok_or_else(|| Error::failed(format!("operation {} does not exist", self.id), ""))?;
        Ok(Described(forecast(client, found).await))
    }
}
