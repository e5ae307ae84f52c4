//! `millrace cluster describe`.

use clap::Args;
use millrace_admin::health::Health;
use serde::Serialize;

use crate::admin::brokers::Registered;
use crate::admin::quorum::{Controller, NO_LEADER};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render};

/// Show the cluster ID, brokers and controllers.
#[derive(Debug, Args)]
pub struct Describe {}

/// The cluster and its nodes.
#[derive(Debug, Serialize)]
pub struct Described {
    cluster_id: String,
    /// The node reported to clients as the controller.
    controller_id: i32,
    brokers: Vec<Registered>,
    /// Null if not reported, empty if there is no active controller.
    controllers: Option<Vec<Controller>>,
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        page.fields([("cluster", self.cluster_id.as_str().into()), ("controller", self.controller_id.into())]);
        page.gap();
        page.table(&self.brokers);
        if let Some(controllers) = &self.controllers {
            page.gap();
            if controllers.is_empty() { page.line(NO_LEADER) } else { page.table(controllers) }
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.cluster_id.clone()]
    }
}

impl Subcommand for Describe {
    type Output = Described;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster describe")];

    async fn run(self, cx: &mut Cx) -> Result<Described, Error> {
        let health = Health::fetch(cx.cluster().await?).await?;
        cx.warn_if_stale(&health);

        let controllers = health.controllers().map(<[Controller]>::to_vec);
        let cluster = health.cluster;
        let cluster_id = cluster.id;
        let controller_id = cluster.controller;
        Ok(Described { cluster_id, controller_id, brokers: cluster.brokers, controllers })
    }
}
