//! `millrace connector pause`, `resume`, `restart` and `delete`.

use clap::Args;
use millrace_aws_client::Request;
use millrace_aws_model::connect::{PauseConnectorRequest, RestartConnectorRequest, ResumeConnectorRequest};
use millrace_manager::status::ConnectorStatus;

use super::show::{GIVEN, tasks};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::session::{Change, Changed, ManagerOptions};
use crate::output::Summary;
use crate::terminal::{Destructive, DryRun};

const PAUSED: &[&str] = &[GIVEN[0], GIVEN[1], "millrace connector pause archive"];

type Output = Summary<Changed<ConnectorStatus>>;

#[derive(Debug, Args)]
struct Selection {
    /// Connector name
    name: String,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    only: DryRun,
}

impl Selection {
    async fn request(self, cx: &mut Cx, request: Request, done: &str) -> Result<Output, Error> {
        let session = self.manager.connect::<ConnectorStatus>().await?;
        let request = request.label(&session.status(&self.name).await?.arn);
        let change = Change { name: &self.name, request, dry_run: self.only.dry_run };
        session.change(cx, change, done, tasks).await
    }
}

/// Pause a connector's tasks. Its workers keep running.
#[derive(Debug, Args)]
pub struct Pause {
    #[command(flatten)]
    connector: Selection,
}

impl Subcommand for Pause {
    type Output = Output;

    const EXAMPLES: &'static [Example] = &[example("millrace connector pause archive").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Output, Error> {
        self.connector.request(cx, Request::new(&PauseConnectorRequest {}), "paused").await
    }
}

/// Resume a paused connector.
#[derive(Debug, Args)]
pub struct Resume {
    #[command(flatten)]
    connector: Selection,
}

impl Subcommand for Resume {
    type Output = Output;

    const EXAMPLES: &'static [Example] =
        &[example("millrace connector resume archive").given(PAUSED).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Output, Error> {
        self.connector.request(cx, Request::new(&ResumeConnectorRequest {}), "resumed").await
    }
}

/// Restart a connector and its tasks.
#[derive(Debug, Args)]
pub struct Restart {
    #[command(flatten)]
    connector: Selection,
    /// Restart only what has failed
    #[arg(long)]
    only_failed: bool,
}

impl Subcommand for Restart {
    type Output = Output;

    const EXAMPLES: &'static [Example] =
        &[example("millrace connector restart archive --only-failed").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Output, Error> {
        let request = Request::new(&RestartConnectorRequest {}).query("onlyFailedTasks", &self.only_failed.to_string());
        self.connector.request(cx, request, "restarted").await
    }
}

/// Stop a connector's workers and delete it.
#[derive(Debug, Args)]
pub struct Delete {
    /// Connector name
    name: String,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    guard: Destructive,
}

impl Subcommand for Delete {
    type Output = Output;

    const EXAMPLES: &'static [Example] =
        &[example("millrace connector delete archive --yes").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Output, Error> {
        let loss =
            format!("Connector {} will be deleted. A new source connector does not resume at its offsets.", self.name);
        self.manager.connect().await?.delete(cx, &self.name, self.guard, &loss).await
    }
}
