//! `millrace broker list`, and `millrace cluster brokers`.

use clap::Args;

use crate::admin::brokers::{Registered, cluster};
use crate::admin::display::warn_without_leader;
use crate::admin::quorum::controllers;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;

/// List brokers, including fenced ones, with their leader and replica counts.
#[derive(Debug, Args)]
pub struct List {}

impl Subcommand for List {
    type Output = Vec<Registered>;

    const EXAMPLES: &'static [Example] = &[example("millrace broker list"), example("millrace cluster brokers")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Registered>, Error> {
        let client = cx.cluster().await?;
        let quorum = controllers(client).await?;
        let brokers = cluster(client).await?.brokers;
        if warn_without_leader(quorum.as_deref()) {
            cx.mark_unhealthy();
        }
        Ok(brokers)
    }
}
