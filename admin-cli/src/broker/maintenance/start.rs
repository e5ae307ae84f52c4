//! `millrace broker maintenance start`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use futures::future::join_all;
use millrace_admin::maintenance::{self, Change};
use millrace_admin::stop_check::risks;
use millrace_client::{Broker, Client};
use millrace_wire::messages::{BrokerId, MetadataRequest, MetadataResponse};
use serde::Serialize;

use super::{POLL_INTERVAL, partitions};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Page, Render};
use crate::terminal::DryRun;
use crate::text::some;

/// A check fetches the metadata of all topics from every broker.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Move all leadership away from a broker, and check whether its node can be stopped.
///
/// The broker keeps its replicas. Until `maintenance stop`, also across restarts, it leads a partition only if no other
/// replica can. The exit code is 6 if stopping the node now would make a partition or the controllers unavailable.
#[derive(Debug, Args)]
pub struct Start {
    /// Broker ID
    broker: i32,
    /// Wait this long for stopping to become safe
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Serialize)]
pub struct Started {
    broker: i32,
    dry_run: bool,
    /// The number of partitions that got another leader.
    leaders_moved: usize,
    /// The partitions that no other replica can lead.
    still_leads: Vec<String>,
    safe_to_stop: bool,
    /// What stopping the node would break, or what could not be checked.
    risks: Vec<String>,
}

impl Render for Started {
    fn page(&self, page: &mut Page) {
        let Started { broker, leaders_moved, .. } = self;
        let (is, moved) = if self.dry_run { ("would be", "would move") } else { ("is", "moved") };
        page.line(format_args!("broker {broker} {is} in maintenance mode; {leaders_moved} leadership(s) {moved}"));

        if !self.still_leads.is_empty() {
            let count = self.still_leads.len();
            let names = some(self.still_leads.iter().cloned());
            page.line(format_args!("it still leads {count} partition(s) that no other replica can lead: {names}"));
        }

        if self.safe_to_stop {
            page.line(format_args!("it is safe to stop node {broker}"));
        } else {
            page.line(format_args!("it is NOT safe to stop node {broker}:"));
        }
        for risk in &self.risks {
            page.line(format_args!("  {risk}"));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.broker.to_string()]
    }
}

impl Subcommand for Start {
    type Output = Started;

    const EXAMPLES: &'static [Example] = &[example("millrace broker maintenance start 3 --wait 600")
        .given(&["millrace topic create orders --partitions 6 --replication-factor 3"])
        .on(Stage::Cluster)];

    async fn run(self, cx: &mut Cx) -> Result<Started, Error> {
        let broker = self.broker;
        let dry_run = self.only.dry_run;
        let client = cx.cluster().await?.clone();
        let led_before = led_by(&client.metadata(None).await?, broker).len();

        maintenance::change(&client, broker, Change::Start, dry_run).await?;
        if !dry_run {
            cx.set_interrupt_message(format!(
                "Broker {broker} stays in maintenance mode until `millrace broker maintenance stop {broker}`."
            ));
        }

        let deadline = Instant::now() + Duration::from_secs(self.wait.into());
        loop {
            let started = self.check(&client, led_before).await?;
            if started.safe_to_stop {
                return Ok(started);
            }
            if Instant::now() >= deadline {
                cx.mark_unhealthy();
                return Ok(started);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

impl Start {
    async fn check(&self, client: &Client, led_before: usize) -> Result<Started, Error> {
        let broker = self.broker;
        let dry_run = self.only.dry_run;
        let mut absent = maintenance::brokers(client).await?;
        absent.remove(&broker);

        let metadata = client.metadata(None).await?;
        let still_leads = if dry_run {
            let is_successor = |id: &BrokerId| id.0 != broker && !absent.contains(&id.0);
            partitions(&metadata, |p| p.leader_id.0 == broker && !p.isr_nodes.iter().any(is_successor))
        } else {
            led_by(&metadata, broker)
        };

        let running = client.brokers().await?;
        let leaders_max = if dry_run { usize::MAX } else { still_leads.len() };
        let handovers = join_all(running.iter().map(|peer| sees_handover(client, peer, broker, leaders_max))).await;
        let unconfirmed: BTreeSet<i32> =
            running.iter().zip(handovers).filter(|(_, seen)| !seen).map(|(peer, _)| peer.id).collect();
        absent.extend(unconfirmed);

        let risks = risks(client, broker, &absent).await?;
        let leaders_moved = led_before.saturating_sub(still_leads.len());
        Ok(Started { broker, dry_run, leaders_moved, still_leads, safe_to_stop: risks.is_empty(), risks })
    }
}

fn led_by(metadata: &MetadataResponse, broker: i32) -> Vec<String> {
    partitions(metadata, |partition| partition.leader_id.0 == broker)
}

/// Waits until `peer` directs clients to `broker` for at most `leaders_max` partitions. False if it does not in time.
async fn sees_handover(client: &Client, peer: &Broker, broker: i32, leaders_max: usize) -> bool {
    let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
    let begun = Instant::now();

    while let Ok(metadata) = client.broker(peer).send(&request).await {
        if led_by(&metadata, broker).len() <= leaders_max {
            return true;
        }
        if begun.elapsed() > client.config().request_timeout {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}
