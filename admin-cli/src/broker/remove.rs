//! `millrace broker remove`.

use std::time::Duration;

use clap::Args;
use millrace_admin::brokers::hidden_replicas;
use millrace_client::Client;
use millrace_metadata::ErrorCode;
use millrace_wire::messages::{BrokerId, UnregisterBrokerRequest};
use serde::Serialize;

use crate::admin::brokers::describe;
use crate::admin::dry_run::Preflight;
use crate::admin::quorum::{Role, controllers};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Page, Render};
use crate::terminal::Destructive;

/// Poll interval. A broker that just stopped is fenced within a few polls.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_POLLS: usize = 12;

/// Unregister a permanently stopped broker.
///
/// A node that is also a controller stays in the quorum until `millrace cluster remove-controller`.
#[derive(Debug, Args)]
pub struct Remove {
    /// Broker ID
    broker: i32,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Removed {
    id: i32,
    dry_run: bool,
    /// The number of partitions that lose a replica.
    replicas: usize,
    /// Whether the node stays a voter of the controller quorum; null if that is not reported.
    voter: Option<bool>,
}

impl Render for Removed {
    fn page(&self, page: &mut Page) {
        let (is, lack) = if self.dry_run { ("would be", "would lack") } else { ("is", "lack") };
        page.line(format_args!("broker {} {is} unregistered", self.id));
        if self.replicas > 0 {
            page.line(format_args!("{} partition(s) {lack} its replica", self.replicas));
        }
        if self.voter == Some(true) {
            page.line(format_args!(
                "Node {id} is still a voter, so the controller quorum counts it as failed. Replace it, and remove it \
                 with `millrace cluster remove-controller {id}`.",
                id = self.id
            ));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.id.to_string()]
    }
}

impl Subcommand for Remove {
    type Output = Removed;

    const EXAMPLES: &'static [Example] =
        &[example("millrace broker remove 3 --yes").given(&["millrace broker drain 3", "stop 3"]).on(Stage::Cluster)];

    async fn run(self, cx: &mut Cx) -> Result<Removed, Error> {
        let id = self.broker;
        let client = cx.cluster().await?;
        let metadata = client.metadata(None).await?;
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let visible = partitions.filter(|partition| partition.replica_nodes.contains(&BrokerId(id))).count();
        let held = visible + hidden_replicas(client, id).await?.unwrap_or(0);
        let subject = format!("broker {id}");
        if is_live(client, id).await? {
            let what = format!("{subject} is running and would register again immediately");
            let remedy = format!("Stop it first. `millrace broker drain {id}` moves its replicas to other brokers.");
            return Err(Error::failed(what, remedy));
        }

        let quorum = controllers(client).await?;
        let voter = quorum.map(|members| members.iter().any(|member| member.id == id && member.role != Role::Observer));
        if self.guard.dry_run() {
            if !Preflight::ask(client, &subject).await?.knows(id) {
                check(&subject, ErrorCode::BrokerIdNotRegistered.code(), None)?;
            }
            return Ok(Removed { id, dry_run: true, replicas: held, voter });
        }

        self.guard.confirm(&match held {
            0 => format!("Broker {id} holds no replicas of the topics that you may describe and will be unregistered."),
            _ => format!(
                "{held} partition(s) will permanently lose their replica on broker {id}. Run \
                     `millrace broker drain {id}` first to move them."
            ),
        })?;

        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        let response = client.mutate(&request).await?;
        check(&subject, response.error_code, response.error_message.as_deref())?;
        Ok(Removed { id, dry_run: false, replicas: held, voter })
    }
}

/// Whether the broker is live and stays live.
async fn is_live(client: &Client, id: i32) -> Result<bool, Error> {
    for _ in 0..MAX_POLLS {
        let (cluster, _) = describe(client).await?;
        if !cluster.brokers.iter().any(|broker| broker.broker_id.0 == id && !broker.is_fenced) {
            return Ok(false);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(true)
}
