//! `millrace cluster can-stop`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use millrace_admin::brokers::describe;
use millrace_admin::quorum::controllers;
use millrace_admin::stop_check::{Cause, check};
use millrace_client::Client;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, Exit};
use crate::output::{Page, Render, list};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Check whether brokers or controllers can be stopped now.
///
/// The exit code is 6 if stopping them together would make a partition or the controllers unavailable.
#[derive(Debug, Args)]
pub struct CanStop {
    /// Node IDs
    #[arg(required = true)]
    nodes: Vec<i32>,
    /// Accept outages that even a healthy cluster would have, such as that of a topic with one replica
    #[arg(long)]
    allow_unavoidable: bool,
    /// Wait this long for stopping to become safe
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
}

#[derive(Debug, Serialize)]
pub struct Decision {
    nodes: Vec<i32>,
    safe_to_stop: bool,
    /// What stopping the nodes would break, or what could not be checked.
    risks: Vec<String>,
}

impl Render for Decision {
    fn page(&self, page: &mut Page) {
        let nodes = list(&self.nodes);
        if !self.safe_to_stop {
            page.line(format_args!("it is NOT safe to stop node {nodes}:"));
        } else if self.risks.is_empty() {
            page.line(format_args!("it is safe to stop node {nodes}"));
        } else {
            page.line(format_args!("stopping node {nodes} causes only unavoidable outages:"));
        }

        for risk in &self.risks {
            page.line(format_args!("  {risk}"));
        }
    }

    fn names(&self) -> Vec<String> {
        self.nodes.iter().map(i32::to_string).collect()
    }
}

impl Subcommand for CanStop {
    type Output = Decision;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster can-stop 1 --allow-unavoidable --wait 600")];

    async fn run(self, cx: &mut Cx) -> Result<Decision, Error> {
        let deadline = Instant::now() + Duration::from_secs(self.wait.into());
        let client = connect(cx, deadline).await?;
        check_known(&client, &self.nodes).await?;

        let mut decision = self.decide(&client).await;
        while !decision.as_ref().is_ok_and(|decision| decision.safe_to_stop) && Instant::now() < deadline {
            tokio::time::sleep(CHECK_INTERVAL).await;
            decision = self.decide(&client).await;
        }

        let decision = decision?;
        if !decision.safe_to_stop {
            cx.mark_unhealthy();
        }
        Ok(decision)
    }
}

impl CanStop {
    async fn decide(&self, client: &Client) -> Result<Decision, Error> {
        let risks = check(client, &self.nodes, &BTreeSet::new()).await?;
        Ok(Decision {
            nodes: self.nodes.clone(),
            safe_to_stop: risks.iter().all(|risk| self.allow_unavoidable && risk.cause == Cause::NoRedundancy),
            risks: risks.into_iter().map(|risk| risk.what).collect(),
        })
    }
}

/// The bootstrap server may be the node that has just been restarted.
async fn connect(cx: &mut Cx, deadline: Instant) -> Result<Client, Error> {
    loop {
        match cx.cluster().await.cloned() {
            Err(error) if error.exit() == Exit::Unreachable && Instant::now() < deadline => {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            connected => return connected,
        }
    }
}

/// A mistyped id would always be safe to stop. An unknown quorum is a risk in itself.
async fn check_known(client: &Client, nodes: &[i32]) -> Result<(), Error> {
    let Some(members) = controllers(client).await?.filter(|members| !members.is_empty()) else { return Ok(()) };
    let (cluster, _) = describe(client).await?;
    let brokers = cluster.brokers.iter().map(|broker| broker.broker_id.0);
    let known: BTreeSet<i32> = brokers.chain(members.iter().map(|member| member.id)).collect();

    match nodes.iter().find(|node| !known.contains(node)) {
        Some(node) => Err(Error::failed(format!("there is no node {node}"), format!("Choose from {}.", list(&known)))),
        None => Ok(()),
    }
}
