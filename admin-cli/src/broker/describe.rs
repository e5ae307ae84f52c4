//! `millrace broker describe`.

use clap::Args;
use millrace_admin::brokers::hidden_replicas;
use millrace_admin::health::Health;
use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};
use serde::Serialize;

use super::log_dirs::LogDir;
use crate::admin::brokers::{Registered, State};
use crate::admin::config_sources::{Source, settings};
use crate::admin::display::StateCell;
use crate::admin::operations::running;
use crate::admin::quorum::Role;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};

/// Show a broker's state, partitions, data directories and non-default settings.
#[derive(Debug, Args)]
pub struct Describe {
    /// Broker ID
    broker: i32,
}

#[derive(Debug, Serialize)]
pub struct Described {
    #[serde(flatten)]
    broker: Registered,
    /// Null unless the node is known to be in the controller quorum.
    controller: Option<Role>,
    /// Replicas on this broker that are not in the ISR.
    out_of_sync: usize,
    /// Empty if the broker is fenced or does not report them.
    log_dirs: Vec<LogDir>,
    settings: Vec<Setting>,
}

#[derive(Debug, Serialize)]
struct Setting {
    key: String,
    /// Null if sensitive.
    value: Option<String>,
    source: Source,
}

impl Row for Setting {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("SETTING", |setting| setting.key.clone());
        columns.text("VALUE", |setting| setting.value.clone());
        columns.text("SOURCE", |setting| setting.source.words());
    }
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        let Registered { id, host, port, rack, leaders, replicas, .. } = &self.broker;
        page.fields([
            ("broker", (*id).into()),
            ("address", format!("{host}:{port}").into()),
            ("rack", rack.clone().into()),
            ("state", self.broker.state()),
            ("controller", self.controller.as_ref().map(Role::state).into()),
            ("leaders", (*leaders).into()),
            ("replicas", (*replicas).into()),
            ("out of sync", self.out_of_sync.into()),
        ]);

        page.section(&self.log_dirs);
        page.section(&self.settings);
    }

    fn names(&self) -> Vec<String> {
        vec![self.broker.id.to_string()]
    }
}

impl Described {
    /// Adds what only the broker itself knows.
    async fn ask_broker(&mut self, client: &Client) -> Result<(), Error> {
        let id = self.broker.id;
        let brokers = client.brokers().await?;
        let dirs = client.describe_log_dirs(running(&brokers, id.into())?).await?;
        self.log_dirs = dirs.into_iter().map(|dir| LogDir::new(dir, None)).collect();
        let all = settings(client, &ConfigResource::new(ResourceKind::Broker, id.to_string()), &[]).await?;
        let set = all.into_iter().filter(|setting| setting.source != Source::DefaultConfig);
        self.settings = set.map(|set| Setting { key: set.key, value: set.value, source: set.source }).collect();
        Ok(())
    }
}

impl Subcommand for Describe {
    type Output = Described;

    const EXAMPLES: &'static [Example] = &[example("millrace broker describe 1")];

    async fn run(self, cx: &mut Cx) -> Result<Described, Error> {
        let client = cx.cluster().await?;
        let id = self.broker;
        let health = Health::fetch(client).await?;
        let cluster = &health.cluster;
        let unknown = || Error::failed(format!("there is no broker {id}"), "Run `millrace broker list` to see them.");
        let mut broker = cluster.brokers.iter().find(|broker| broker.id == id).ok_or_else(unknown)?.clone();
        broker.replicas += hidden_replicas(client, id).await?.unwrap_or(0);

        let partitions = cluster.metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let lagging = partitions.filter(|p| p.replica_nodes.contains(&id.into()) && !p.isr_nodes.contains(&id.into()));
        let quorum = health.controllers().unwrap_or_default();
        let member = quorum.iter().find(|member| member.id == id && member.role != Role::Observer);

        let mut described = Described {
            broker,
            controller: member.map(|member| member.role),
            out_of_sync: lagging.count(),
            log_dirs: Vec::new(),
            settings: Vec::new(),
        };

        if described.broker.state == State::Active
            && let Err(error) = described.ask_broker(client).await
        {
            cx.report_error(&error);
        }

        cx.warn_if_stale(&health);
        Ok(described)
    }
}
