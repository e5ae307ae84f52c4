//! `millrace broker list`, and `millrace cluster brokers`.

use clap::Args;
use futures::future::join_all;
use millrace_admin::features::software_version;
use millrace_admin::health::Health;
use millrace_client::{Broker, Client};
use serde::Serialize;

use crate::admin::brokers::Registered;
use crate::admin::display::StateCell;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Row};

/// List brokers, including fenced ones, with their leader and replica counts and their release.
#[derive(Debug, Args)]
pub struct List {}

#[derive(Debug, Serialize)]
pub struct Listed {
    #[serde(flatten)]
    broker: Registered,
    /// The release of Millrace; null if the broker does not report it.
    version: Option<String>,
}

impl Listed {
    async fn fetch(client: &Client, broker: Registered) -> Listed {
        let address = Broker { id: broker.id, host: broker.host.clone(), port: broker.port };
        let version = if broker.responsive == Some(true) { software_version(client, &address).await } else { None };
        Listed { broker, version }
    }
}

impl Row for Listed {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("BROKER", |listed| listed.broker.id);
        columns.text("ADDRESS", |listed| format!("{}:{}", listed.broker.host, listed.broker.port));
        columns.text("RACK", |listed| listed.broker.rack.clone());
        columns.text("VERSION", |listed| listed.version.clone());
        columns.number("LEADERS", |listed| listed.broker.leaders);
        columns.number("REPLICAS", |listed| listed.broker.replicas);
        columns.text("STATE", |listed| listed.broker.state());
    }
}

impl Subcommand for List {
    type Output = Vec<Listed>;

    const EXAMPLES: &'static [Example] = &[example("millrace broker list"), example("millrace cluster brokers")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Listed>, Error> {
        let client = cx.cluster().await?;
        let health = Health::fetch(client).await?;
        let brokers = health.cluster.brokers.iter().cloned();
        let listed = join_all(brokers.map(|broker| Listed::fetch(client, broker))).await;

        cx.warn_if_stale(&health);
        Ok(listed)
    }
}
