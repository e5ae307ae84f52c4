//! `millrace cluster list`, `logs` and `export`.

use clap::Args;
use millrace_manager::status::ClusterStatus;
use serde::Serialize;
use serde_json::Value;

use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::session::{Log, ManagerOptions, state_cell};
use crate::output::{Columns, Page, Render, Row};

/// The set-up of the examples.
pub const GIVEN: &[&str] = &["millrace cluster create demo --broker-count 1"];

/// List the clusters that the manager runs.
#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    manager: ManagerOptions,
}

impl Subcommand for List {
    type Output = Vec<ClusterStatus>;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster list").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<Vec<ClusterStatus>, Error> {
        self.manager.connect().await?.list().await
    }
}

impl Row for ClusterStatus {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("CLUSTER", |cluster| cluster.name.clone());
        columns.text("STATE", |cluster| state_cell(&cluster.state));
        columns.number("BROKERS", |cluster| cluster.brokers.len());
        columns.text("BOOTSTRAP SERVERS", listeners);
        columns.text("TYPE", |cluster| cluster.instance_type.clone()).wide();
        columns.text("DIRECTORY", |cluster| cluster.directory.display().to_string()).wide();
        columns.text("DETAIL", |cluster| cluster.detail.clone());
    }
}

/// The bootstrap servers of each listener.
pub fn listeners(cluster: &ClusterStatus) -> String {
    let all = [
        ("", &cluster.bootstrap_plaintext),
        ("TLS ", &cluster.bootstrap_tls),
        ("SCRAM ", &cluster.bootstrap_scram),
        ("IAM ", &cluster.bootstrap_iam),
    ];
    let enabled = all.into_iter().filter_map(|(label, servers)| Some(format!("{label}{}", servers.as_ref()?)));
    enabled.collect::<Vec<_>>().join("; ")
}

/// Print the end of a managed broker's log.
#[derive(Debug, Args)]
pub struct Logs {
    /// Cluster name
    name: String,
    /// Broker ID
    #[arg(default_value_t = 1)]
    broker: u32,
    /// Number of lines
    #[arg(long, short = 'n', default_value_t = 100)]
    lines: u32,
    #[command(flatten)]
    manager: ManagerOptions,
}

impl Subcommand for Logs {
    type Output = Log;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster logs demo 1").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<Log, Error> {
        self.manager.connect::<ClusterStatus>().await?.log(&self.name, self.broker, self.lines).await
    }
}

/// Print a managed cluster's specification as values for the Helm chart.
#[derive(Debug, Args)]
pub struct Export {
    /// Cluster name
    name: String,
    #[command(flatten)]
    manager: ManagerOptions,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct HelmValues {
    values: Value,
    #[serde(skip)]
    name: String,
    #[serde(skip)]
    yaml: String,
}

impl Render for HelmValues {
    fn page(&self, page: &mut Page) {
        for line in self.yaml.lines() {
            page.line(line);
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Subcommand for Export {
    type Output = HelmValues;

    const EXAMPLES: &'static [Example] =
        &[example("millrace cluster export demo > values.yaml").given(GIVEN).on(Stage::Manager)];

    async fn run(self, _: &mut Cx) -> Result<HelmValues, Error> {
        let values = self.manager.connect::<ClusterStatus>().await?.read(&self.name, "helm-values").await?;
        let yaml = serde_saphyr::to_string(&values).map_err(|error| Error::failed(error.to_string(), ""))?;
        Ok(HelmValues { values, name: self.name, yaml })
    }
}
