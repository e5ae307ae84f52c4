//! `millrace connector list`, `describe` and `logs`.

use clap::Args;
use millrace_manager::status::{ConnectorStatus, TaskStatus, WorkerStatus};

use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::session::{Log, ManagerOptions, state_cell};
use crate::output::{Columns, Page, Render, Row};

/// The set-up of the examples.
pub const GIVEN: &[&str] = &[
    "millrace cluster create demo --broker-count 1",
    "millrace connector create archive --cluster demo -c connector.class=FileStreamSink -c topics=orders -c file=$PWD/orders.txt",
];

/// List the connectors that the manager runs on this machine.
#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    manager: ManagerOptions,
}

impl Subcommand for List {
    type Output = Vec<ConnectorStatus>;

    const EXAMPLES: &'static [Example] = &[example("millrace connector list").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<Vec<ConnectorStatus>, Error> {
        self.manager.connect().await?.list().await
    }
}

impl Row for ConnectorStatus {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("CONNECTOR", |connector| connector.name.clone());
        columns.text("STATE", |connector| state_cell(&connector.state));
        columns.number("WORKERS", |connector| connector.workers.len());
        columns.number("TASKS", task_count);
        columns.text("CLASS", |connector| connector.configuration.get("connector.class").cloned());
        columns.text("BOOTSTRAP SERVERS", |connector| connector.bootstrap_servers.clone()).wide();
        columns.text("DETAIL", |connector| connector.detail.clone());
    }
}

fn task_count(connector: &ConnectorStatus) -> usize {
    connector.tasks.iter().filter(|task| task.id.is_some()).count()
}

/// The end of a change's summary line.
pub fn tasks(connector: &ConnectorStatus) -> String {
    format!(": {} task(s) on {} worker(s)", task_count(connector), connector.workers.len())
}

/// Show a connector's tasks with the cause of each failure, its workers and its configuration.
#[derive(Debug, Args)]
pub struct Describe {
    /// Connector name
    name: String,
    #[command(flatten)]
    manager: ManagerOptions,
}

impl Subcommand for Describe {
    type Output = ConnectorStatus;

    const EXAMPLES: &'static [Example] =
        &[example("millrace connector describe archive").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<ConnectorStatus, Error> {
        self.manager.connect().await?.status(&self.name).await
    }
}

impl Render for ConnectorStatus {
    fn page(&self, page: &mut Page) {
        page.fields([
            ("Connector", self.name.clone().into()),
            ("State", state_cell(&self.state)),
            ("Remark", self.detail.clone().into()),
            ("Bootstrap servers", self.bootstrap_servers.clone().into()),
        ]);

        page.section(&self.tasks);
        page.section(&self.workers);
        page.gap();
        for (key, value) in self.configuration.iter() {
            page.line(format_args!("{key}={value}"));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Row for TaskStatus {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TASK", |task| task.id.map_or_else(|| "connector".to_owned(), |id| id.to_string()));
        columns.text("STATE", |task| state_cell(&task.state));
        columns.number("WORKER", |task| task.worker);
        columns.text("CAUSE", |task| task.cause.clone());
    }
}

impl Row for WorkerStatus {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("WORKER", |worker| worker.id);
        columns.number("PID", |worker| worker.pid.map(u64::from));
        columns.text("LAST EXIT", |worker| worker.last_exit.clone());
    }
}

/// Print the end of a worker's log, with secrets masked.
#[derive(Debug, Args)]
pub struct Logs {
    /// Connector name
    name: String,
    /// Worker number
    #[arg(default_value_t = 1)]
    worker: u32,
    /// Number of lines
    #[arg(long, short = 'n', default_value_t = 100)]
    lines: u32,
    #[command(flatten)]
    manager: ManagerOptions,
}

impl Subcommand for Logs {
    type Output = Log;

    const EXAMPLES: &'static [Example] = &[example("millrace connector logs archive").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<Log, Error> {
        self.manager.connect::<ConnectorStatus>().await?.log(&self.name, self.worker, self.lines).await
    }
}
