//! `millrace operation pause`, `resume` and `cancel`.

use clap::Args;
use millrace_admin::operation_requests::{self, Change};
use serde::Serialize;

use super::PLANNED;
use crate::admin::operations::{alter, unknown};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::Summary;
use crate::terminal::DryRun;

/// Selects an operation.
#[derive(Debug, Args)]
struct OperationId {
    /// Operation ID
    id: i64,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Changed {
    id: i64,
    dry_run: bool,
}

impl OperationId {
    async fn change(self, cx: &mut Cx, change: Change, reported: &str) -> Result<Summary<Changed>, Error> {
        let id = self.id;
        let dry_run = self.only.dry_run;
        let mut request = operation_requests::change(id, change);
        request.validate_only = dry_run;

        alter(cx.cluster().await?, &request).await.map_err(unknown)?;
        let line = format!("operation {id} {}", if dry_run { "would be changed" } else { reported });
        Ok(Summary { name: id.to_string(), line, value: Changed { id, dry_run } })
    }
}

/// Pause an operation after its current step.
#[derive(Debug, Args)]
pub struct Pause {
    #[command(flatten)]
    which: OperationId,
}

impl Subcommand for Pause {
    type Output = Summary<Changed>;

    const EXAMPLES: &'static [Example] = &[example("millrace operation pause 1").given(PLANNED)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        self.which.change(cx, Change::Pause, "is paused; a running step will finish").await
    }
}

/// Resume or start a paused operation.
#[derive(Debug, Args)]
pub struct Resume {
    #[command(flatten)]
    which: OperationId,
}

impl Subcommand for Resume {
    type Output = Summary<Changed>;

    const EXAMPLES: &'static [Example] = &[example("millrace operation resume 1").given(PLANNED)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        self.which.change(cx, Change::Resume, "is resumed").await
    }
}

/// Cancel an operation. Brokers that already switched configuration roll back.
#[derive(Debug, Args)]
pub struct Cancel {
    #[command(flatten)]
    which: OperationId,
}

impl Subcommand for Cancel {
    type Output = Summary<Changed>;

    const EXAMPLES: &'static [Example] = &[example("millrace operation cancel 1").given(PLANNED)];

    async fn run(self, cx: &mut Cx) -> Result<Summary<Changed>, Error> {
        self.which.change(cx, Change::Cancel, "is cancelled; `millrace operation list` shows when it has stopped").await
    }
}
